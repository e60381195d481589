import static java.util.Map.entry;

import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.FileInputStream;
import java.io.InputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.Arrays;
import java.util.List;
import java.util.TreeSet;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.Pipeline;
import redis.clients.jedis.Response;
import redis.clients.jedis.SslOptions;
import redis.clients.jedis.Transaction;
import redis.clients.jedis.params.ScanParams;
import redis.clients.jedis.params.SetParams;
import redis.clients.jedis.resps.ScanResult;

final class JedisSuite {
    interface Use {
        void of(Jedis c) throws Exception;
    }

    static void at(Suite.Address endpoint, String secret, Use use) throws Exception {
        connect(endpoint, DefaultJedisClientConfig.builder().password(secret), use);
    }

    /** `SslOptions` check the host, which `ssl(true)` alone does not. They take the CA only as a key store. */
    static void withTls(Suite.Address endpoint, Suite.Login login, Use use) throws Exception {
        KeyStore store = KeyStore.getInstance("JKS");
        store.load(null, null);
        try (InputStream ca = new FileInputStream(Suite.CA_FILE)) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(ca));
        }
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        char[] password = "changeit".toCharArray();
        store.store(bytes, password);
        SslOptions tls = SslOptions.builder()
                .trustStoreType("JKS")
                .truststore(() -> new ByteArrayInputStream(bytes.toByteArray()), password)
                .build();
        connect(endpoint, DefaultJedisClientConfig.builder().sslOptions(tls).user(login.user()).password(login.secret()), use);
    }

    static void connect(Suite.Address endpoint, DefaultJedisClientConfig.Builder settings, Use use) throws Exception {
        DefaultJedisClientConfig config = settings.timeoutMillis(30_000).build();
        try (Jedis c = new Jedis(new HostAndPort(endpoint.host(), endpoint.port()), config)) {
            use.of(c);
        }
    }

    static Suite.Body with(Use use) {
        return () -> at(Suite.ENDPOINT, null, use);
    }

    static void scan(Jedis c) {
        Suite.scanKeys().forEach(key -> c.set(key, "v"));
        TreeSet<String> found = new TreeSet<>();
        ScanParams page = new ScanParams().match(Suite.PREFIX + "scan:*").count(10);
        String cursor = ScanParams.SCAN_POINTER_START;
        do {
            ScanResult<String> result = c.scan(cursor, page);
            found.addAll(result.getResult());
            cursor = result.getCursor();
        } while (!cursor.equals(ScanParams.SCAN_POINTER_START));
        Suite.expect(found, Suite.scanKeys());
        Suite.expect(c.del(Suite.scanKeys().toArray(new String[0])), 25L);
    }

    static void pipeline(Jedis c) {
        Pipeline batch = c.pipelined();
        List<Response<String>> gets = Suite.counted().stream().map(number -> {
            batch.set(Suite.K, number);
            return batch.get(Suite.K);
        }).toList();
        batch.sync();
        Suite.expect(gets.stream().map(Response::get).toList(), Suite.counted());
    }

    public static void main(String[] arguments) throws Exception {
        String k = Suite.K;
        String a = Suite.PREFIX + "a";
        String b = Suite.PREFIX + "b";
        Suite.run(arguments, Jedis.class, with(c -> {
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
                    Suite.expect(c.mset(a, "1", b, "2"), "OK");
                    Suite.expect(c.mget(a, Suite.NOBODY, b), Arrays.asList("1", null, "2"));
                })),
                entry("expire", with(c -> {
                    c.set(k, "v", SetParams.setParams().ex(100));
                    Suite.expectBetween(c.ttl(k), 1, 100);
                    Suite.expect(c.expire(k, 1000), 1L);
                    Suite.expectBetween(c.ttl(k), 101, 1000);
                    Suite.expect(c.persist(k), 1L);
                    Suite.expect(c.ttl(k), -1L);
                })),
                entry("scan", with(JedisSuite::scan)),
                entry("pipeline", with(JedisSuite::pipeline)),
                entry("password", () -> at(Suite.LOCKED, Suite.PASSWORD, c -> Suite.expect(c.set(k, "v"), "OK"))),
                entry("wrong_password", () -> {
                    Suite.expectError("WRONGPASS", () -> at(Suite.LOCKED, Suite.WRONG, c -> c.get(k)));
                    Suite.expectError("NOAUTH", () -> at(Suite.LOCKED, null, c -> c.get(k)));
                }),
                // Its own method is gone: the command is sent as it is.
                entry("quit", with(c -> Suite.expect(
                        new String((byte[]) c.sendCommand(() -> "QUIT".getBytes())), "OK"))),
                entry("lock", with(c -> {
                    Suite.expect(c.set(k + "lock", "v", SetParams.setParams().nx()), "OK");
                    Suite.expect(c.set(k + "lock", "v", SetParams.setParams().nx()), null);
                })),
                entry("counter", with(c -> Suite.expect(c.incr(k + "counter"), 1L))),
                entry("transaction", with(c -> {
                    try (Transaction batch = c.multi()) {
                        batch.set(k, "41");
                        batch.incr(k);
                        Suite.expect(batch.exec(), List.of("OK", 42L));
                    }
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
