<?php
// A producer and a worker of Laravel's queue, for benches/queues.py, which describes the arguments and the output.

use Illuminate\Container\Container;
use Illuminate\Queue\RedisQueue;
use Illuminate\Redis\RedisManager;

require_once 'Illuminate/Queue/autoload.php';

class Job
{
    public function fire($job, int $number): void
    {
        echo "$number\n";
        $job->delete();
    }
}

function succeeds(callable $step): bool
{
    static $queue;
    try {
        if ($queue === null) {
            $redis = new RedisManager(new Container(), 'phpredis', ['default' => ['url' => getenv('URL')]]);
            $queue = new RedisQueue($redis, retryAfter: 15, blockFor: 1);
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

while ($argv[2] === 'work') {
    succeeds(fn ($queue) => $queue->pop()?->fire());
}
while ($line = fgets(STDIN)) {
    echo succeeds(fn ($queue) => $queue->push('Job', (int) $line)) ? "ok\n" : "failed\n";
}
