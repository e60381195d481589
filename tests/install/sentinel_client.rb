# Writes numbered keys with the settings of production.md, and prints the node that has acknowledged each.
# At SIGTERM it checks that all of them exist.
require "openssl"
require "redis"

login = { username: "app", password: File.read("prod/app.secret") }
sentinels = %w[db1 db2 db3].map { |host| { host: host, port: 26_379, **login } }
redis = Redis.new(url: "rediss://mymaster", sentinels: sentinels, ssl_params: { ca_file: "prod/certs/ca.crt" }, timeout: 3, **login)
$stdout.sync = true
stopped = false
trap("TERM") { stopped = true }
count = 0
until stopped
  begin
    redis.set("key#{count}", count)
    count += 1
    puts redis.connection[:host]
  rescue Redis::BaseError, OpenSSL::SSL::SSLError => e
    warn e.message
  end
  sleep 0.05
end
lost = count.times.reject { |number| redis.get("key#{number}") == number.to_s }
abort "lost: #{lost}" unless lost.empty?
