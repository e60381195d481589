# Rails' cache store through four nodes at once. The last node is killed meanwhile. See ../main.rs.
require "active_support"
require "active_support/cache"
require "active_support/cache/redis_cache_store"

VICTIM = 3
ROUNDS = 30

def expect(found, wanted)
  raise "#{found.inspect} instead of #{wanted.inspect}" unless wanted === found
end

def store(node, **options)
  host, port = ENV.fetch("ENDPOINT").split(":")
  # The store hides errors, also those that its handler raises.
  stop = ->(exception:, **) { node == VICTIM ? Thread.exit : abort(exception.message) }
  url = "redis://#{host}:#{port.to_i + node}"
  ActiveSupport::Cache::RedisCacheStore.new(url: url, read_timeout: 60, error_handler: stop, **options)
end

sums = []
threads = (0..VICTIM).map do |node|
  Thread.new(store(node, namespace: "app")) do |cache|
    ROUNDS.times do |at|
      Process.kill(:KILL, ENV.fetch("VICTIM").to_i) if [node, at] == [0, ROUNDS / 3]
      expect(cache.write("added:#{at}", node, unless_exist: true, expires_in: 600), cache.read("added:#{at}") == node)
      expect(cache.fetch("computed:#{at}") { at }, at)
      sums << cache.increment("hits", 1, expires_in: 600)
    end
  end
end
threads.each(&:join)

cache, plain = store(0, namespace: "app"), store(1)
expect(sums.uniq.size, sums.size)
expect(cache.decrement("hits"), sums.size - 1..sums.size)
expect(cache.redis.with { |redis| redis.ttl("app:hits") }, 1..600)
expect(cache.fetch("computed:0") { "computed again" }, 0)
plain.write("other", 1)
cache.clear
expect(plain.redis.with(&:keys), ["other"])
plain.clear
expect(plain.read("other"), nil)
puts "ok cache"
