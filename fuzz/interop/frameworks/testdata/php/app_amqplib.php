<?php
// php-amqplib with its default arguments. The delay is made as Laravel's RabbitMQ queue makes it.

declare(strict_types=1);

require __DIR__ . '/checks.php';
require 'PhpAmqpLib/autoload.php';

use PhpAmqpLib\Connection\AMQPStreamConnection;
use PhpAmqpLib\Message\AMQPMessage;
use PhpAmqpLib\Wire\AMQPTable;

$channel = null;
$bodies = [];

Checks::step('connect', function () use (&$channel) {
    $url = parse_url(getenv('AMQP_URL'));
    $channel = (new AMQPStreamConnection($url['host'], $url['port'], $url['user'], $url['pass']))->channel();
});

Checks::step('100 messages and a retry', function () use ($channel, &$bodies) {
    $channel->queue_declare('php.jobs', durable: true, auto_delete: false);
    $channel->basic_qos(0, 10, false);
    $channel->basic_consume('php.jobs', callback: function (AMQPMessage $message) use (&$bodies) {
        $bodies[] = $message->getBody();
        if (count($bodies) === 1) {
            $message->nack(requeue: true);
        } else {
            $message->ack();
        }
    });
    for ($i = 0; $i < 100; $i++) {
        $channel->basic_publish(new AMQPMessage('m'), '', 'php.jobs');
    }
    while (count($bodies) < 101) {
        $channel->wait(timeout: Checks::WAIT);
    }
});

Checks::step('delay', function () use ($channel, &$bodies) {
    $channel->queue_declare('php.jobs.delay.1000', durable: true, auto_delete: false, arguments: new AMQPTable([
        'x-dead-letter-exchange' => '',
        'x-dead-letter-routing-key' => 'php.jobs',
        'x-message-ttl' => 1000,
        'x-expires' => 2000,
    ]));
    $channel->basic_publish(new AMQPMessage('late'), '', 'php.jobs.delay.1000');
    $channel->wait(timeout: Checks::WAIT);
    if (array_slice($bodies, 101) !== ['late']) {
        throw new Exception('the message has not arrived');
    }
});

Checks::end();
