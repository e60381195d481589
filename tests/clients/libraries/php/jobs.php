<?php
// A producer and a worker of Laravel's queue, for benches/cluster/queues.py, which describes the arguments and the output.

use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

require_once 'Illuminate/Queue/autoload.php';

class Job
{
    public function fire($job, int|string $number): void
    {
        echo intval($number) . "\n";
        $job->delete();
    }
}

// Laravel sends a command for each job. This stores the same payloads with one command for many.
class BulkQueue extends RedisQueue
{
    public function fill(string $role, int $first, int $count, int $bytes): void
    {
        [$redis, $key] = [$this->getConnection()->client(), $this->getQueue(null)];
        $padding = fn () => substr(bin2hex(random_bytes($bytes + 1)), 0, $bytes);
        foreach (array_chunk(range($first, $first + $count - 1), 1000) as $numbers) {
            $jobs = array_map(fn ($number) => $this->createPayload('Job', $key, "$number {$padding()}"), $numbers);
            if ($role === 'schedule') {
                $redis->zAdd("$key:delayed", ...array_merge(...array_map(fn ($job) => [time(), $job], $jobs)));
            } else {
                $redis->rPush($key, ...$jobs);
                $redis->rPush("$key:notify", ...array_fill(0, count($jobs), 1));
            }
        }
    }
}

function succeeds(callable $step): bool
{
    static $queue;
    try {
        if ($queue === null) {
            $redis = new RedisManager(new Container(), 'phpredis', ['default' => ['url' => getenv('URL')]]);
            $queue = new BulkQueue($redis, retryAfter: 15, blockFor: 1);
            $queue->setContainer(new Container());
        }
        $step($queue);
        return true;
    } catch (RedisException $error) {
        fwrite(STDERR, $error->getMessage() . "\n");
        // The next request or worker process of an application would connect again.
        $queue = null;
        usleep(200_000);
        return false;
    }
}

if (in_array($argv[2], ['fill', 'schedule'])) {
    exit(succeeds(fn ($queue) => $queue->fill(...array_slice($argv, 2))) ? 0 : 1);
}
while ($argv[2] === 'work') {
    succeeds(fn ($queue) => $queue->pop()?->fire());
}
while ($line = fgets(STDIN)) {
    echo succeeds(fn ($queue) => $queue->push('Job', (int) $line)) ? "ok\n" : "failed\n";
}
