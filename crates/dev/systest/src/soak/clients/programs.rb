# redis-rb and Sidekiq with default settings. programs.rs describes the output. Sidekiq's worker
# reads this file too.

require "redis"
require "sidekiq"

$stdout.sync = true
# Sidekiq is older than its client.
Redis.silence_deprecations = true

class Work
  include Sidekiq::Job

  def perform(job)
    $stdout.write("done #{job}\n")
  end
end

def repeat(event, pause)
  (1..).each do |number|
    puts "#{event} #{yield number}"
    sleep pause
  rescue StandardError => e
    puts "error #{e.inspect}"
    sleep 0.1
  end
end

return if Sidekiq.server?

if ARGV[0] == "redis-rb"
  client = Redis.new
  repeat("counted", 0.005) { client.incr("redis-rb") }
else
  repeat("sent", 0.05) { |job| Work.perform_async(job) && job }
end
