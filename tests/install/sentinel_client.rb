# Writes numbered keys with the settings of production.md, and prints the node that has acknowledged each.
# Its arguments are the hosts of the Sentinels. At SIGTERM it checks that all of them exist.
require "openssl"
require "redis"

# It reads the secret and the CA again after each error, as an application that is given new ones.
def connect
  login = { username: "app", password: File.read("prod/app.secret") }
  sentinels = ARGV.map { |host| { host: host, port: 26_379, **login } }
  Redis.new(url: "rediss://mymaster", sentinels: sentinels, ssl_params: { ca_file: "prod/certs/ca.crt" }, timeout: 3, **login)
end

redis = nil
$stdout.sync = true
stopped = false
trap("TERM") { stopped = true }
count = 0
until stopped
  begin
    redis ||= connect
    redis.set("key#{count}", count)
    count += 1
    puts redis.connection[:host]
  rescue Redis::BaseError, OpenSSL::SSL::SSLError, SystemCallError => e
    warn e.message
    redis = nil
  end
  sleep 0.05
end
redis = connect
lost = count.times.reject { |number| redis.get("key#{number}") == number.to_s }
abort "lost: #{lost}" unless lost.empty?
