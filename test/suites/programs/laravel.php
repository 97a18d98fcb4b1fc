<?php
// `php laravel.php PORT ROLE`: an application with Laravel's queue. The roles are at the end.
foreach (['Events', 'Queue', 'Redis'] as $part) require_once "Illuminate/$part/autoload.php";

use Illuminate\Queue\{Capsule\Manager, QueueManager, Worker, WorkerOptions};

class PrintTask
{
    public function fire($job, $data)
    {
        echo $data['task'], "\n";
        $job->delete();
    }
}

class PrintErrors implements Illuminate\Contracts\Debug\ExceptionHandler
{
    public function report(Throwable $error) { fwrite(STDERR, $error->getMessage() . "\n"); }
    public function shouldReport(Throwable $error) { return true; }
    public function render($request, Throwable $error) {}
    public function renderForConsole($output, Throwable $error) {}
}

function boot(): QueueManager
{
    $capsule = new Manager();
    $app = $capsule->getContainer();
    $app['redis'] = new Illuminate\Redis\RedisManager($app, 'phpredis', ['default' => [
        'scheme' => 'tls', 'host' => '127.0.0.1', 'port' => $_SERVER['argv'][1], 'password' => getenv('KVORUM_PASSWORD'),
    ]]);
    // A job whose reply was lost runs again after `retry_after`, which is short only for the test.
    $capsule->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 5]);
    return $capsule->getQueueManager();
}

function schedule(QueueManager $queue, int $task, int $delay): void
{
    $queue->later($delay, PrintTask::class, ['task' => $task, 'text' => str_repeat('x', 1800)]);
}

// Like a web request, each task has a connection of its own.
function produce(): void
{
    while ($line = fgets(STDIN)) {
        $queue = boot();
        try {
            schedule($queue, (int) $line, 1);
            echo "ok\n";
        } catch (RedisException $error) {
            echo json_encode($error->getMessage()), "\n";
        }
        gc_collect_cycles();
    }
}

function backlog(int $jobs): void
{
    $queue = boot();
    foreach (array_chunk(range(1, $jobs), 500) as $tasks) {
        $queue->getConnection()->pipeline(function () use ($queue, $tasks) {
            foreach ($tasks as $task) schedule($queue, $task, 0);
        });
    }
}

$worker = new Worker(boot(), new Illuminate\Events\Dispatcher(), new PrintErrors(), fn () => false);
$options = new WorkerOptions(sleep: 0.1, maxTries: 5);
match ($argv[2]) {
    'produce' => produce(),
    'backlog' => backlog((int) $argv[3]),
    'work' => $worker->daemon('default', 'default', $options),
    'work-once' => $worker->runNextJob('default', 'default', $options),
};
