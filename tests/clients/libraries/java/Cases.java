import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.api.geo.GeoOrder;
import org.redisson.api.geo.GeoSearchArgs;
import org.redisson.api.geo.GeoUnit;
import org.redisson.api.map.event.EntryExpiredListener;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.config.Config;
import org.springframework.data.annotation.Id;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.data.redis.core.RedisHash;
import org.springframework.data.redis.core.RedisKeyValueAdapter;
import org.springframework.data.redis.core.RedisKeyValueTemplate;
import org.springframework.data.redis.core.RedisTemplate;
import org.springframework.data.redis.core.mapping.RedisMappingContext;
import org.springframework.data.redis.listener.ChannelTopic;
import org.springframework.data.redis.listener.RedisMessageListenerContainer;
import org.springframework.data.redis.repository.support.RedisRepositoryFactory;
import org.springframework.data.redis.serializer.RedisSerializer;
import org.springframework.data.repository.CrudRepository;
import org.springframework.session.FindByIndexNameSessionRepository;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.RedisSessionRepository;
import org.springframework.session.data.redis.config.ConfigureNotifyKeyspaceEventsAction;

/** A test for each Java library. The argument names the one to run. See ../../libraries.rs. */
public final class Cases {
    static final String URL = System.getenv("URL");
    static final String OTHER_URL = System.getenv("OTHER_URL");

    @RedisHash("people")
    public record Person(@Id String id, String name) {}

    public interface People extends CrudRepository<Person, String> {}

    static void expect(Object found, Object wanted) {
        if (!Objects.equals(found, wanted)) {
            throw new AssertionError("wrong result: " + found + " instead of " + wanted);
        }
    }

    static LettuceConnectionFactory connections(String url) {
        var factory = new LettuceConnectionFactory(LettuceConnectionFactory.createRedisConfiguration(url));
        factory.afterPropertiesSet();
        return factory;
    }

    static RedisTemplate<String, Object> template(String url) {
        var template = new RedisTemplate<String, Object>();
        template.setConnectionFactory(connections(url));
        template.setKeySerializer(RedisSerializer.string());
        template.setHashKeySerializer(RedisSerializer.string());
        template.afterPropertiesSet();
        return template;
    }

    static People people(String url) {
        var operations = new RedisKeyValueTemplate(new RedisKeyValueAdapter(template(url)), new RedisMappingContext());
        return new RedisRepositoryFactory(operations).getRepository(People.class);
    }

    static RedissonClient redisson(String url) {
        var config = new Config().setMinCleanUpDelay(1);
        config.useSingleServer().setAddress(url);
        return Redisson.create(config);
    }

    static void checkLock(RLock mine, RLock other) {
        mine.lock();
        expect(other.tryLock(), false);
        var waiting = other.tryLockAsync(60, TimeUnit.SECONDS).toCompletableFuture();
        mine.unlock();
        expect(waiting.join(), true);
        expect(mine.tryLock(), false);
    }

    static void checkExpiringEntries(RedissonClient mine, RedissonClient other) throws InterruptedException {
        var cache = mine.<Integer, String>getMapCache("pages");
        cache.put(-1, "kept");
        var expired = new Semaphore(0);
        other.getMapCache("pages").addListener((EntryExpiredListener<Integer, String>) event -> expired.release());
        IntStream.range(0, 50).forEach(key -> cache.put(key, "page", 500, TimeUnit.MILLISECONDS));
        expect(expired.tryAcquire(50, 60, TimeUnit.SECONDS), true);
        expect(cache.readAllKeySet(), Set.of(-1));
    }

    static void checkLocalCache(RedissonClient mine, RedissonClient other) throws InterruptedException {
        var writer = mine.getLocalCachedMap(LocalCachedMapOptions.<String, Integer>name("prices"));
        writer.put("tea", 1);
        var reader = other.getLocalCachedMap(LocalCachedMapOptions.<String, Integer>name("prices"));
        expect(reader.get("tea"), 1);
        writer.put("tea", 2);
        // The reader keeps its copy until a message invalidates it.
        for (int tries = 0; tries < 6000 && reader.get("tea") == 1; tries++) {
            Thread.sleep(10);
        }
        expect(reader.get("tea"), 2);
    }

    static void checkVisitors(RedissonClient mine, RedissonClient other) {
        var visitors = mine.<Integer>getHyperLogLog("visitors");
        expect(visitors.addAll(IntStream.range(0, 10_000).boxed().toList()), true);
        expect(visitors.add(7), false);
        expect(Math.abs(other.getHyperLogLog("visitors").count() - 10_000) < 300, true);
    }

    static void checkPlaces(RedissonClient mine, RedissonClient other) {
        var cities = mine.<String>getGeo("cities");
        cities.add(13.405, 52.52, "Berlin");
        cities.add(13.065, 52.391, "Potsdam");
        cities.add(9.994, 53.551, "Hamburg");
        var near = GeoSearchArgs.from(13.0, 52.4).radius(100, GeoUnit.KILOMETERS).order(GeoOrder.ASC);
        expect(other.getGeo("cities").search(near), List.of("Potsdam", "Berlin"));
        expect(Math.round(cities.dist("Berlin", "Hamburg", GeoUnit.KILOMETERS)), 255L);
    }

    static void checkCache() {
        var mine = RedisCacheManager.create(connections(URL)).getCache("app");
        var other = RedisCacheManager.create(connections(OTHER_URL)).getCache("app");
        expect(mine.get("a", () -> 1), 1);
        expect(other.putIfAbsent("a", 2).get(), 1);
        mine.evictIfPresent("a");
        expect(other.get("a", () -> 3), 3);
        expect(mine.invalidate(), true);
        expect(other.get("a"), null);
    }

    static void checkObjects(People mine, People other) {
        mine.save(new Person("1", "Ada"));
        mine.save(new Person("2", "Grace"));
        mine.save(new Person("1", "Ada Lovelace"));
        expect(other.findById("1"), Optional.of(new Person("1", "Ada Lovelace")));
        expect(other.count(), 2L);
        mine.deleteById("1");
        expect(other.existsById("1"), false);
        expect(other.findAll().iterator().next().name(), "Grace");
    }

    static <S extends Session> void checkSessions(SessionRepository<S> mine, SessionRepository<S> other) {
        S session = mine.createSession();
        session.setAttribute("user", "ada");
        mine.save(session);
        String before = session.getId();
        String after = session.changeSessionId();
        mine.save(session);
        expect(other.findById(before), null);
        expect(other.findById(after).getAttribute("user"), "ada");
        mine.deleteById(after);
        expect(other.findById(after), null);
    }

    /** Connects the parts as `@EnableRedisIndexedHttpSession` does, which would need a servlet container. */
    static RedisIndexedSessionRepository indexedSessions(String url, LinkedBlockingQueue<String> events) {
        var connections = connections(url);
        new ConfigureNotifyKeyspaceEventsAction().configure(connections.getConnection());
        var sessions = new RedisIndexedSessionRepository(template(url));
        sessions.setApplicationEventPublisher(event -> events.add(event.getClass().getSimpleName()));
        var listeners = new RedisMessageListenerContainer();
        listeners.setConnectionFactory(connections);
        var channels = List.of(sessions.getSessionDeletedChannel(), sessions.getSessionExpiredChannel());
        listeners.addMessageListener(sessions, channels.stream().map(ChannelTopic::new).toList());
        listeners.afterPropertiesSet();
        listeners.start();
        return sessions;
    }

    static <S extends Session> void checkIndexedSessions(FindByIndexNameSessionRepository<S> mine) throws InterruptedException {
        var events = new LinkedBlockingQueue<String>();
        var other = indexedSessions(OTHER_URL, events);
        var sessions = List.of(mine.createSession(), mine.createSession());
        for (S session : sessions) {
            session.setAttribute(FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME, "ada");
            mine.save(session);
        }
        expect(other.findByPrincipalName("ada").size(), 2);
        mine.deleteById(sessions.get(0).getId());
        expect(events.poll(60, TimeUnit.SECONDS), "SessionDeletedEvent");
        sessions.get(1).setMaxInactiveInterval(Duration.ofSeconds(1));
        mine.save(sessions.get(1));
        expect(events.poll(60, TimeUnit.SECONDS), "SessionExpiredEvent");
        expect(other.findByPrincipalName("ada").size(), 0);
    }

    public static void main(String[] arguments) throws InterruptedException {
        // The threads of the clients would keep the process alive.
        Thread.currentThread().setUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        switch (arguments[0]) {
            case "redisson_rlock" -> checkLock(redisson(URL).getLock("report"), redisson(OTHER_URL).getLock("report"));
            case "redisson_rmapcache" -> checkExpiringEntries(redisson(URL), redisson(OTHER_URL));
            case "redisson_rlocalcachedmap" -> checkLocalCache(redisson(URL), redisson(OTHER_URL));
            case "redisson_rhyperloglog" -> checkVisitors(redisson(URL), redisson(OTHER_URL));
            case "redisson_rgeo" -> checkPlaces(redisson(URL), redisson(OTHER_URL));
            case "spring_data_rediscache" -> checkCache();
            case "spring_data_redishash" -> checkObjects(people(URL), people(OTHER_URL));
            case "spring_session" -> checkSessions(
                    new RedisSessionRepository(template(URL)), new RedisSessionRepository(template(OTHER_URL)));
            case "spring_session_indexed" -> checkIndexedSessions(indexedSessions(URL, new LinkedBlockingQueue<>()));
            default -> throw new IllegalArgumentException(arguments[0]);
        }
        System.out.println("ok");
        System.exit(0);
    }
}
