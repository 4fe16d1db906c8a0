# Jobs of Sidekiq, which knows no clusters: some fail at first and are tried again, and some are to
# be done later.
#
# Every acknowledged job is done, and has the right result. Only those that were on their way to a
# worker when the server died may be gone, since Sidekiq takes them off its list first: they are
# asked for again. Many more wait at the server then. What is said to whoever started the program
# stands in starter.js; Sidekiq's own process reads this file, too.

require "json"
require "logger"
require "sidekiq"

# Sidekiq is older than its client.
Redis.silence_deprecations = true

CONCURRENCY = 4

# A job. Its worker tells the program of it.
class Square
  include Sidekiq::Job
  # Sidekiq adds some seconds to that.
  sidekiq_retry_in { 1 }

  @tried = Hash.new(0)
  @guard = Mutex.new

  def self.tries(number)
    @guard.synchronize { @tried[number] += 1 }
  end

  def perform(number, fails, due, takes)
    sleep takes
    early = Time.now.to_f < due ? 1 : 0
    failed = Square.tries(number) <= fails
    $stdout.syswrite("#{number} #{early} #{failed ? '-' : number * number}\n")
    raise "not this time" if failed
  end
end

if Sidekiq.server?
  Sidekiq.options[:poll_interval_average] = 0.5
  Sidekiq.logger = Logger.new(File::NULL)
  # It ends with the program that started it.
  Thread.new { exit!($stdin.read.size) }
  return
end

PORT = Integer(ARGV[0])
ENV["REDIS_URL"] = "redis://127.0.0.1:#{PORT}/0"
# The most seconds that anything may take.
PATIENCE = 50
ROUNDS = 10
CLIENTS = 6
# How long a client waits before it asks again, in seconds.
LIMIT = 8
# Jobs that are to be done later: when, in seconds.
DELAY = 1
# Jobs that wait when the server dies, and how long each takes, in seconds.
WAITING = 100
LONG = 0.05

$figures = %i[done retried again missed lost twice wrong early].to_h { |name| [name, 0] }
# All servers are well in the first phase, and in the last; between them one dies.
$phase = 0
# The phases in which each job was done, and its results.
$runs = Hash.new { |runs, number| runs[number] = [] }
$results = {}

def until_true(what, seconds = PATIENCE)
  finish = Time.now + seconds
  until yield
    abort "not in time: #{what}" if Time.now > finish
    sleep 0.005
  end
end

def within(seconds)
  finish = Time.now + seconds
  sleep 0.005 until (done = yield) || Time.now > finish
  done
end

# Whether all servers have been well since this phase.
def calm_since?(phase)
  phase == $phase && phase != 1
end

# A job, asked for until it is done.
class Asked
  # `fails` is how often it fails before it succeeds.
  def initialize(number, fails: 0, delay: 0, takes: 0)
    @number, @fails, @delay, @takes = number, fails, delay, takes
    ask
  end

  def ask
    @phase = $phase
    finish = Time.now + PATIENCE
    begin
      phase = $phase
      Square.perform_in(@delay, @number, @fails, Time.now.to_f + @delay, @takes)
    rescue Redis::BaseConnectionError, Redis::CommandError
      raise if calm_since?(phase) || Time.now > finish
      sleep 0.02
      retry
    end
  end

  def done?
    $results.key?(@number)
  end

  def ask_again
    $figures[calm_since?(@phase) ? :lost : :missed] += 1
    ask
  end

  def note
    $figures[:done] += 1
    $figures[:retried] += 1 if @fails > 0
    $figures[:wrong] += 1 if $results[@number] != @number**2
    more = $runs[@number].size > @fails + 1
    calmly = [[0], [2]].include?($runs[@number].uniq)
    $figures[:again] += 1 if more && !calmly
    $figures[:twice] += 1 if more && calmly
  end
end

# Asks for jobs again until each is done.
def until_done(jobs, limit = LIMIT)
  jobs.reject(&:done?).each(&:ask_again) until within(limit) { jobs.all?(&:done?) }
  jobs.each(&:note)
end

# Reads what the workers tell.
def listen(worker)
  worker.each_line do |line|
    number, early, result = line.split
    $runs[Integer(number)] << $phase
    $figures[:early] += Integer(early)
    $results[Integer(number)] = Integer(result) if result != "-"
  end
  abort "Sidekiq has ended"
end

def say_and_listen(word)
  puts word
  $stdout.flush
  $stdin.gets or abort "nobody tells what happens"
end

Thread.abort_on_exception = true
sidekiq = ["sidekiq", "-r", File.expand_path(__FILE__), "-c", CONCURRENCY.to_s, "-e", "production"]
worker = IO.popen(sidekiq, "r+")
Thread.new { listen(worker) }

rounds = Array.new(CLIENTS, 0)
CLIENTS.times do |client|
  Thread.new do
    loop do
      number = 1 + client + rounds[client] * CLIENTS
      until_done([Asked.new(number, delay: rounds[client] % 5 == 4 ? DELAY : 0)])
      rounds[client] += 1
    end
  end
end
go_on = lambda do |count|
  goals = rounds.map { |done| done + count }
  until_true("#{count} rounds of each client") do
    rounds.zip(goals).all? { |done, goal| done >= goal }
  end
end

go_on.(ROUNDS)
waiting = Array.new(WAITING) do |n|
  Asked.new(-1 - n, fails: n % 4 == 0 ? 1 : 0, takes: LONG)
end
$phase = 1
say_and_listen("working")
killed = Time.now
# The first round may have begun before.
go_on.(2)
back_ms = ((Time.now - killed) * 1000).to_i
say_and_listen("back")
$phase = 2
go_on.(ROUNDS)
# Sidekiq may wait as long before it tries a job again.
until_done(waiting, 2 * LIMIT)
# Each worker may have taken one, and the next.
$figures[:lost] += $figures[:missed] if $figures[:missed] > 2 * CONCURRENCY
puts "figures #{JSON.generate({ back_ms: back_ms, **$figures })}"
$stdout.flush
exit!(0)
