# A producer and a worker of Sidekiq, for benches/cluster/queues.py, which describes the arguments and the output.
_, ROLE, *NUMBERS = ARGV
require "sidekiq/cli" if %w[work cycle].include?(ROLE)
require "openssl"
require "sidekiq"

$stdout.sync = true
Redis.silence_deprecations = true
Sidekiq.logger = Logger.new($stderr, level: :warn)
Sidekiq.options[:concurrency] = Integer(ENV.fetch("CONCURRENCY"))

# What benches/cluster/applications.py needs.
def sentinel_options
  url = URI(ENV.fetch("URL"))
  addresses = ENV.fetch("SENTINELS").split(",").map { |address| address.split(":") }
  sentinels = addresses.map { |host, port| { host: host, port: port, username: url.user, password: url.password } }
  { sentinels: sentinels, timeout: 3, ssl_params: { ca_file: ENV.fetch("CA") } }
end

Sidekiq.redis = { url: ENV.fetch("URL"), **(ENV.key?("SENTINELS") ? sentinel_options : {}) }

class Job
  include Sidekiq::Worker

  def perform(number)
    Job.perform_async(number) if ROLE == "cycle"
    $stdout.write("#{number.to_i}\n")
  end
end

case ROLE
when "produce"
  $stdin.each_line do |line|
    Job.perform_async(Integer(line))
    puts "ok"
  rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError => error
    warn error.message
    sleep 0.2
    puts "failed"
  end
when "fill", "schedule"
  first, count, bytes = NUMBERS.map { |number| Integer(number) }
  due = ROLE == "schedule" ? { "at" => Time.now.to_f } : {}
  (first...first + count).each_slice(1000) do |numbers|
    arguments = numbers.map { |number| ["#{number} #{SecureRandom.hex(bytes / 2)}"] }
    Sidekiq::Client.push_bulk({ "class" => Job, "args" => arguments, **due })
  end
else
  Sidekiq::CLI.instance.parse(["--require", __FILE__, "--concurrency", ENV.fetch("CONCURRENCY")])
  Sidekiq::CLI.instance.run(boot_app: false)
end
