<?php
// A test for each PHP library. The argument names the one to run. See ../../libraries.rs.

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};
use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;
use Symfony\Component\Cache\Adapter\RedisAdapter;
use Symfony\Component\Lock\{LockFactory, Store\StoreFactory};

foreach (['Cache', 'Container', 'Queue', 'Redis'] as $part) {
    require_once "Illuminate/$part/autoload.php";
}
require_once 'Symfony/Component/Cache/autoload.php';
require_once 'Symfony/Component/Lock/autoload.php';

function expect(mixed $found, mixed $wanted): void
{
    if ($found !== $wanted) {
        throw new Exception('wrong result: ' . json_encode($found) . ' instead of ' . json_encode($wanted));
    }
}

function at_both_nodes(callable $open): array
{
    return [$open(getenv('URL')), $open(getenv('OTHER_URL'))];
}

// As in a new Laravel application, the cache is in database 1 and everything else in database 0.
function connections(string $url): RedisManager
{
    return new RedisManager(new Container(), 'phpredis', ['default' => ['url' => "$url/0"], 'cache' => ['url' => "$url/1"]]);
}

function repository(string $url): Repository
{
    return new Repository((new RedisStore(connections($url), 'app', 'cache'))->setLockConnection('default'));
}

function laravel_cache(): void
{
    [$mine, $other] = at_both_nodes('repository');
    $database0 = connections(getenv('URL'));
    $database0->set('session', 'kept');
    expect($mine->putMany(['a' => 'one', 'b' => [2]], 600), true);
    expect($other->many(['a', 'b', 'missing']), ['a' => 'one', 'b' => [2], 'missing' => null]);
    expect([$mine->add('hits', 1, 600), $other->add('hits', 5, 600), $other->increment('hits')], [true, false, 2]);
    $mine->tags('people')->put('ada', 'tagged', 600);
    expect($other->tags('people')->get('ada'), 'tagged');
    $other->tags('people')->flush();
    expect([$mine->tags('people')->get('ada'), $other->get('a')], [null, 'one']);
    $mine->flush();
    expect([$other->get('a'), $database0->get('session')], [null, 'kept']);
}

function laravel_cache_lock(): void
{
    [$mine, $other] = at_both_nodes(fn ($url) => repository($url)->lock('report', 600));
    expect([$mine->get(), $other->get(), $other->release()], [true, false, false]);
    expect([$mine->release(), $other->get()], [true, true]);
}

function laravel_ratelimiter(): void
{
    $limiters = at_both_nodes(fn ($url) => new RateLimiter(repository($url)));
    $attempt = fn ($at) => $limiters[$at % 2]->attempt('ada', 3, fn () => true, 600);
    expect(array_map($attempt, range(0, 4)), [true, true, true, false, false]);
    $limiters[0]->clear('ada');
    expect($attempt(1), true);
}

function laravel_queue(): void
{
    $seconds = getenv('KEYSPACE') === 'serial' ? 1 : null;
    [$mine, $worker] = at_both_nodes(fn ($url) => new RedisQueue(connections($url), retryAfter: 600, blockFor: $seconds));
    $mine->setContainer(new Container());
    $worker->setContainer(new Container());
    $id = $mine->push('Add', [2, 3]);
    $worker->pop()->release();
    $job = $worker->pop();
    expect([$job->getJobId(), $job->attempts(), $job->payload()['data'], $mine->size()], [$id, 2, [2, 3], 1]);
    $job->delete();
    $id = $mine->later(1, 'Add');
    do {
        $job = $worker->pop();
    } while ($job === null);
    $job->delete();
    expect([$job->getJobId(), $mine->size()], [$id, 0]);
}

function symfony_lock(): void
{
    [$mine, $other] = at_both_nodes(fn ($url) => (new LockFactory(StoreFactory::createStore($url)))->createLock('report'));
    expect([$mine->acquire(), $other->acquire(), $other->acquireRead()], [true, false, false]);
    $mine->refresh();
    expect([$mine->isAcquired(), $other->isAcquired()], [true, false]);
    $mine->release();
    expect([$other->acquireRead(), $mine->acquireRead(), $mine->acquire()], [true, true, false]);
}

function symfony_cache(): void
{
    [$mine, $other] = at_both_nodes(fn ($url) => new RedisAdapter(RedisAdapter::createConnection($url), 'app', 600));
    expect([$mine->get('a', fn () => 1), $other->get('a', fn () => 2)], [1, 1]);
    foreach ($mine->getItems(['b', 'c']) as $item) {
        $mine->saveDeferred($item->set('deferred'));
    }
    expect([$mine->commit(), $other->getItem('b')->get()], [true, 'deferred']);
    expect([$mine->deleteItems(['a', 'b']), $other->hasItem('b'), $other->hasItem('c')], [true, false, true]);
    expect([$mine->clear(), $other->hasItem('c')], [true, false]);
}

function phpredis_session_handler(): void
{
    // The handler reports its failures as warnings.
    set_error_handler(fn ($level, $message) => throw new ErrorException($message));
    [$mine, $other] = at_both_nodes(fn ($url) => ['save_handler' => 'redis', 'save_path' => str_replace('redis:', 'tcp:', $url)]);
    foreach (['0', '1'] as $locking) {
        ini_set('redis.session.locking_enabled', $locking);
        session_id('visitor');
        session_start($mine);
        expect($_SESSION, []);
        $_SESSION['user'] = 'ada';
        session_write_close();
        session_start($other);
        expect($_SESSION, ['user' => 'ada']);
        session_destroy();
    }
}

$argv[1]();
echo "ok\n";
