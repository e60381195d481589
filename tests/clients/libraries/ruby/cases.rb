# A test for each Ruby library. The argument names the one to run, which loads what it needs. See ../../libraries.rs.
require "redis"

URLS = ENV.values_at("URL", "OTHER_URL").map { |url| "#{url}/0" }

def expect(found, wanted)
  raise "wrong result: #{found.inspect} instead of #{wanted.inspect}" unless found == wanted
end

def rails_stores
  require "active_support"
  require "active_support/cache"
  URLS.map { |url| ActiveSupport::Cache.lookup_store(:redis_cache_store, url: url) }
end

def rails
  mine, other = rails_stores
  mine.write_multi({ "a" => 1, "b" => [2], "page:1" => 3 })
  expect(other.read_multi("a", "b", "missing"), { "a" => 1, "b" => [2] })
  expect([other.fetch("a") { 5 }, other.write("a", 5, unless_exist: true)], [1, false])
  expect([mine.increment("hits", 2, expires_in: 600), other.decrement("hits")], [2, 1])
  mine.delete_matched("page:*")
  expect([other.exist?("page:1"), other.exist?("a")], [false, true])
  mine.clear
  expect(other.read("a"), nil)
end

def rack_attack
  stores = rails_stores
  require "rack/attack"
  # Periods are counted from 1970, and this one does not end during the test.
  Rack::Attack.throttle("requests", limit: 3, period: Time.now.to_i + 3600) { "ada" }
  site = Rack::MockRequest.new(Rack::Attack.new(->(_) { [200, {}, []] }))
  statuses = stores.cycle.first(5).map do |store|
    Rack::Attack.cache.store = store
    site.get("/").status
  end
  expect(statuses, [200, 200, 200, 429, 429])
end

def redis_rack
  require "rack"
  require "rack/session/redis"
  app = ->(env) { [200, {}, [(env["rack.session"]["visits"] = env["rack.session"]["visits"].to_i + 1).to_s]] }
  mine, other = URLS.map { |url| Rack::MockRequest.new(Rack::Session::Redis.new(app, redis_server: url)) }
  cookie = { "HTTP_COOKIE" => mine.get("/")["Set-Cookie"] }
  expect([other.get("/", cookie), mine.get("/", cookie), other.get("/")].map(&:body), %w[2 3 1])
end

def rollout
  require "rollout"
  mine, other = URLS.map { |url| Rollout.new(Redis.new(url: url)) }
  mine.activate_user(:chat, "ada")
  expect([other.active?(:chat, "ada"), other.active?(:chat, "grace"), other.features], [true, false, [:chat]])
  mine.deactivate(:chat)
  expect(other.active?(:chat, "ada"), false)
end

def sidekiq
  require "sidekiq/cli"
  require "sidekiq/api"
  Sidekiq.redis = { url: URLS.last }
  Sidekiq.logger = Logger.new($stderr)
  Sidekiq.options.merge!(queues: %w[urgent default], concurrency: 2, poll_interval_average: 0.2)
  ran, failing = Queue.new, ["retried"]
  job = Object.const_set(:Note, Class.new { include Sidekiq::Worker })
  job.define_method(:perform) { |name| failing.delete(name) ? raise("the first attempt fails") : ran << name }
  job.sidekiq_options(pool: ConnectionPool.new { Redis.new(url: URLS.first) })
  # A server would only log a refusal, so the first job is fetched without one.
  id = job.perform_async("fetched")
  expect(JSON.parse(Sidekiq::BasicFetch.new(Sidekiq.options).retrieve_work.job)["jid"], id)
  Sidekiq::Launcher.new(Sidekiq.options).run
  job.set(queue: "urgent").perform_async("plain")
  job.perform_async("retried")
  job.perform_in(1, "scheduled")
  sleep 0.1 while Sidekiq::RetrySet.new.size.zero? && ran.size < 3
  Sidekiq::RetrySet.new.retry_all
  expect(Array.new(3) { ran.pop }.sort, %w[plain retried scheduled])
  stats = Sidekiq::Stats.new
  expect([stats.enqueued, stats.scheduled_size, stats.retry_size], [0, 0, 0])
end

send(ARGV.fetch(0))
puts "ok"
