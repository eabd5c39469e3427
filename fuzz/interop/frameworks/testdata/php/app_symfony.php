<?php
// Symfony Messenger with its AMQP transport, its default retry strategy and a failure transport.

declare(strict_types=1);

require __DIR__ . '/checks.php';
require 'Symfony/Component/Messenger/autoload.php';
require_once 'Symfony/Component/Messenger/Bridge/Amqp/autoload.php';
require_once 'Symfony/Component/EventDispatcher/autoload.php';
require_once 'Psr/Container/autoload.php';

use Psr\Container\ContainerInterface;
use Symfony\Component\EventDispatcher\EventDispatcher;
use Symfony\Component\Messenger\Bridge\Amqp\Transport\AmqpTransport;
use Symfony\Component\Messenger\Bridge\Amqp\Transport\Connection;
use Symfony\Component\Messenger\Envelope;
use Symfony\Component\Messenger\Event\WorkerRunningEvent;
use Symfony\Component\Messenger\EventListener\AddErrorDetailsStampListener;
use Symfony\Component\Messenger\EventListener\SendFailedMessageForRetryListener;
use Symfony\Component\Messenger\EventListener\SendFailedMessageToFailureTransportListener;
use Symfony\Component\Messenger\Handler\HandlersLocator;
use Symfony\Component\Messenger\MessageBus;
use Symfony\Component\Messenger\Middleware\HandleMessageMiddleware;
use Symfony\Component\Messenger\Retry\MultiplierRetryStrategy;
use Symfony\Component\Messenger\Stamp\DelayStamp;
use Symfony\Component\Messenger\Worker;

final class Job
{
    /** @var array<string, int> how often each body was handled */
    private static array $seen = [];

    public function __construct(public string $body)
    {
    }

    /** The body "bad" always fails, and "flaky" fails twice. */
    public static function handle(Job $job): void
    {
        $times = self::$seen[$job->body] = (self::$seen[$job->body] ?? 0) + 1;
        if ($job->body === 'bad' || ($job->body === 'flaky' && $times < 3)) {
            throw new Exception($job->body);
        }
    }

    /** Returns the condition that a body was handled so many times. */
    public static function handled(string $body, int $times): Closure
    {
        return fn () => (self::$seen[$body] ?? 0) === $times;
    }
}

/** A container that has one service under every name. */
final class Only implements ContainerInterface
{
    public function __construct(private object $service)
    {
    }

    public function get(string $id): object
    {
        return $this->service;
    }

    public function has(string $id): bool
    {
        return true;
    }
}

function transport(string $name, array $options = []): AmqpTransport
{
    return new AmqpTransport(Connection::fromDsn(getenv('AMQP_URL') . "%2f/$name", $options));
}

/** Runs a worker until the condition holds. */
function work(AmqpTransport $transport, callable $done): void
{
    $deadline = time() + Checks::WAIT;
    $retries = new MultiplierRetryStrategy(3, 1000, 2);
    $events = new EventDispatcher();
    $events->addSubscriber(new AddErrorDetailsStampListener());
    $events->addSubscriber(new SendFailedMessageForRetryListener(new Only($transport), new Only($retries)));
    $events->addSubscriber(new SendFailedMessageToFailureTransportListener(new Only(transport('failed'))));
    $events->addListener(WorkerRunningEvent::class, function (WorkerRunningEvent $event) use ($done, $deadline) {
        if ($done()) {
            $event->getWorker()->stop();
        } elseif (time() > $deadline) {
            throw new Exception('not within ' . Checks::WAIT . ' s');
        }
    });
    $bus = new MessageBus([new HandleMessageMiddleware(new HandlersLocator([Job::class => [Job::handle(...)]]))]);
    (new Worker(['async' => $transport], $bus, $events))->run(['sleep' => 100000]);
}

function step(string $name, AmqpTransport $transport, array $bodies, callable $done, array $stamps = []): void
{
    Checks::step($name, function () use ($transport, $bodies, $done, $stamps) {
        foreach ($bodies as $body) {
            $transport->send(new Envelope(new Job($body), $stamps));
        }
        work($transport, $done);
    });
}

$messages = transport('messages');
$failed = transport('failed');
$events = transport('events', ['queues' => ['mail' => [], 'audit' => []]]);
$delayed = [new DelayStamp(1000)];

step('100 messages', $messages, array_fill(0, 100, 'm'), Job::handled('m', 100));
step('delay', $messages, ['late'], Job::handled('late', 1), $delayed);
step('retry', $messages, ['flaky'], Job::handled('flaky', 3));
step('failure transport', $messages, ['bad'], fn () => $failed->getMessageCount() === 1);
step('two queues', $events, ['both'], Job::handled('both', 2));
step('delay to two queues', $events, ['both late'], Job::handled('both late', 2), $delayed);
Checks::end();
