<?php
// `php laravel.php PORT`: cache, lock, rate limit and queue with the settings of a new application. Prints what it saw.
foreach (['Cache', 'Container', 'Events', 'Queue', 'Redis'] as $part) require_once "Illuminate/$part/autoload.php";

use Illuminate\Cache\{RateLimiter, RedisStore, Repository};

$app = new Illuminate\Container\Container();
$server = ['scheme' => 'tls', 'host' => '127.0.0.1', 'port' => $argv[1], 'password' => getenv('KVORUM_PASSWORD')];
$redis = new Illuminate\Redis\RedisManager($app, 'phpredis', [
    'options' => ['cluster' => 'redis', 'prefix' => 'laravel_database_'],
    'default' => $server + ['database' => '0'],
    'cache' => $server + ['database' => '1'],
]);
$store = (new RedisStore($redis, 'laravel_cache', 'cache'))->setLockConnection('default');
$cache = new Repository($store);
$queue = new Illuminate\Queue\RedisQueue($redis, 'default', 'default', 90, 1);
$queue->setContainer($app);

$queue->push('SendMail', ['to' => 'reader']);
$queue->later(3600, 'Remind');
$cache->putMany(['user' => ['id' => 1], 'visits' => 1], 600);
$cache->tags(['people'])->put('first', 'x', 600);
$cache->tags(['people'])->flush();
$lock = $store->lock('report', 600);
$limiter = new RateLimiter($cache);
$saw = [
    'cache' => [$cache->get('user'), $cache->increment('visits'), $cache->add('user', 2, 600), $cache->tags(['people'])->get('first')],
    'lock' => [$lock->get(), $store->lock('report', 600)->get(), $lock->release()],
    'hits' => [$limiter->hit('login'), $limiter->hit('login')],
];
$cache->flush();
$job = $queue->pop();
$job->delete();
echo json_encode($saw + ['cleared' => [$cache->get('user'), $job->getName(), $queue->size()]]);
