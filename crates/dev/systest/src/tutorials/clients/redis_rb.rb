# What clients.rs says, with redis-rb. A subscription ends with its connection: the program
# subscribes again, as the library's own example does.

require "redis"

ROLE, MODE, KEY, *PORTS = ARGV
$stdout.sync = true

def connect
  places = PORTS.map { |port| { host: "127.0.0.1", port: port.to_i } }
  return Redis.new(cluster: places) if MODE == "cluster"

  Redis.new(url: "redis://mymaster", sentinels: places, role: :master)
end

def until_done
  yield
rescue Redis::BaseError, SystemCallError => error
  puts "error #{error.class} #{error.message.lines.first}"
  sleep 0.05
  retry
end

def push(redis)
  until_done { redis.setex("#{KEY}session", 600, "who") }
  (1..).each do |number|
    until_done { redis.lpush("#{KEY}jobs", number) }
    puts "pushed #{number}"
    until_done { redis.publish("#{KEY}news", number) }
    left = until_done { redis.pttl("#{KEY}session") }
    puts "ends #{(Time.now.to_f * 1000).to_i + left}"
    sleep 0.02
  end
end

def pop(redis)
  loop do
    _, job = until_done { redis.brpop("#{KEY}jobs", timeout: 2) }
    puts "popped #{job}" if job
  end
end

def hear(redis)
  until_done do
    redis.subscribe("#{KEY}news") do |on|
      on.subscribe { puts "subscribed" }
      on.message { |_, number| puts "heard #{number}" }
    end
  end
end

send(ROLE, until_done { connect })
