import static java.util.Map.entry;

import io.lettuce.core.ClientOptions;
import io.lettuce.core.KeyScanCursor;
import io.lettuce.core.KeyValue;
import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisFuture;
import io.lettuce.core.RedisURI;
import io.lettuce.core.ScanArgs;
import io.lettuce.core.ScanCursor;
import io.lettuce.core.SetArgs;
import io.lettuce.core.SslOptions;
import io.lettuce.core.api.StatefulRedisConnection;
import io.lettuce.core.api.async.RedisAsyncCommands;
import io.lettuce.core.api.sync.RedisCommands;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;

final class LettuceSuite {
    interface Use {
        void of(RedisCommands<String, String> c) throws Exception;
    }

    static void at(Suite.Address endpoint, String secret, Use use) throws Exception {
        RedisURI.Builder where = RedisURI.Builder.redis(endpoint.host(), endpoint.port());
        if (secret != null) {
            where.withPassword(secret.toCharArray());
        }
        connect(where, ClientOptions.create(), use);
    }

    static void withTls(Suite.Address endpoint, Suite.Login login, Use use) throws Exception {
        RedisURI.Builder where = RedisURI.Builder.redis(endpoint.host(), endpoint.port())
                .withSsl(true)
                .withAuthentication(login.user(), login.secret());
        SslOptions tls = SslOptions.builder().trustManager(Suite.CA_FILE).build();
        connect(where, ClientOptions.builder().sslOptions(tls).build(), use);
    }

    static void connect(RedisURI.Builder where, ClientOptions options, Use use) throws Exception {
        RedisClient client = RedisClient.create(where.withTimeout(Duration.ofSeconds(30)).build());
        client.setOptions(options);
        try (StatefulRedisConnection<String, String> connection = client.connect()) {
            use.of(connection.sync());
        } finally {
            client.shutdown(0, 5, TimeUnit.SECONDS);
        }
    }

    static Suite.Body with(Use use) {
        return () -> at(Suite.ENDPOINT, null, use);
    }

    static void scan(RedisCommands<String, String> c) {
        Suite.scanKeys().forEach(key -> c.set(key, "v"));
        TreeSet<String> found = new TreeSet<>();
        ScanArgs page = ScanArgs.Builder.limit(10).match(Suite.PREFIX + "scan:*");
        ScanCursor cursor = ScanCursor.INITIAL;
        do {
            KeyScanCursor<String> result = c.scan(cursor, page);
            found.addAll(result.getKeys());
            cursor = result;
        } while (!cursor.isFinished());
        Suite.expect(found, Suite.scanKeys());
        Suite.expect(c.del(Suite.scanKeys().toArray(new String[0])), 25L);
    }

    static void pipeline(RedisCommands<String, String> c) throws Exception {
        StatefulRedisConnection<String, String> connection = c.getStatefulConnection();
        RedisAsyncCommands<String, String> batch = connection.async();
        connection.setAutoFlushCommands(false);
        List<RedisFuture<String>> gets = new ArrayList<>();
        for (String number : Suite.counted()) {
            batch.set(Suite.K, number);
            gets.add(batch.get(Suite.K));
        }
        connection.flushCommands();
        List<String> found = new ArrayList<>();
        for (RedisFuture<String> get : gets) {
            found.add(get.get(30, TimeUnit.SECONDS));
        }
        Suite.expect(found, Suite.counted());
    }

    public static void main(String[] arguments) throws Exception {
        String k = Suite.K;
        String a = Suite.PREFIX + "a";
        String b = Suite.PREFIX + "b";
        Suite.run(arguments, RedisClient.class, with(c -> {
            Suite.expect(c.set(Suite.PREFIX + "greeting", "hello"), "OK");
            Suite.expect(c.get(Suite.PREFIX + "greeting"), "hello");
        }), List.of(
                entry("connect", with(c -> Suite.expect(c.ping(), "PONG"))),
                entry("set", with(c -> Suite.expect(c.set(k, Suite.TEXT), "OK"))),
                entry("get", with(c -> {
                    Suite.expect(c.get(k), Suite.TEXT);
                    Suite.expect(c.get(Suite.NOBODY), null);
                })),
                entry("mget", with(c -> {
                    Suite.expect(c.mset(Map.of(a, "1", b, "2")), "OK");
                    List<KeyValue<String, String>> found = c.mget(a, Suite.NOBODY, b);
                    Suite.expect(found.stream().map(one -> one.getValueOrElse("none")).toList(), List.of("1", "none", "2"));
                })),
                entry("expire", with(c -> {
                    c.set(k, "v", SetArgs.Builder.ex(100));
                    Suite.expectBetween(c.ttl(k), 1, 100);
                    Suite.expect(c.expire(k, 1000), true);
                    Suite.expectBetween(c.ttl(k), 101, 1000);
                    Suite.expect(c.persist(k), true);
                    Suite.expect(c.ttl(k), -1L);
                })),
                entry("scan", with(LettuceSuite::scan)),
                entry("pipeline", with(LettuceSuite::pipeline)),
                entry("password", () -> at(Suite.LOCKED, Suite.PASSWORD, c -> Suite.expect(c.set(k, "v"), "OK"))),
                entry("wrong_password", () -> {
                    Suite.expectError("WRONGPASS", () -> at(Suite.LOCKED, Suite.WRONG, c -> c.get(k)));
                    Suite.expectError("NOAUTH", () -> at(Suite.LOCKED, null, c -> c.get(k)));
                }),
                entry("quit", with(c -> Suite.expect(c.quit(), "OK"))),
                entry("lock", with(c -> {
                    Suite.expect(c.set(k + "lock", "v", SetArgs.Builder.nx()), "OK");
                    Suite.expect(c.set(k + "lock", "v", SetArgs.Builder.nx()), null);
                })),
                entry("counter", with(c -> Suite.expect(c.incr(k + "counter"), 1L))),
                entry("transaction", with(c -> {
                    c.multi();
                    c.set(k, "41");
                    c.incr(k);
                    Suite.expect(c.exec().stream().toList(), List.of("OK", 42L));
                })),
                entry("tls_user", () -> withTls(Suite.SECURED, Suite.WRITER, c -> {
                    for (String value : List.of("v", Suite.LARGE)) {
                        Suite.expect(c.set(k, value), "OK");
                        Suite.expect(value.equals(c.get(k)), true);
                    }
                    pipeline(c);
                })),
                entry("tls_verification", () -> Suite.expectError(
                        "No subject alternative names", () -> withTls(Suite.WRONG_HOST, Suite.WRITER, c -> c.get(k)))),
                entry("tls_wrong_secret", () -> Suite.expectError(
                        "WRONGPASS", () -> withTls(Suite.SECURED, Suite.WRONG_SECRET, c -> c.get(k)))),
                entry("tls_no_permission", () -> withTls(Suite.SECURED, Suite.READER, c -> {
                    Suite.expectError("NOPERM", () -> c.set(k + "denied", "v"));
                    Suite.expect(c.get(k + "denied"), null);
                }))));
    }
}
