# Bunny in the restart test. restart_test.go describes the output.
require "bunny"

$stdout.sync = true

def report(event, number)
  $stdout.write("#{event} #{number}\n")
end

# Bunny lets an application publish before it has opened the channel again. RabbitMQ then closes the connection, and the
# recovery can end there. So this one sends nothing during a recovery.
recovering = false
attempts = 0
connection = Bunny.new(
  ENV.fetch("AMQP_URL").chomp("/"),
  log_file: $stderr,
  recovery_attempt_started: lambda {
    recovering = true
    attempts += 1
  },
  recovery_completed: -> { recovering = false }
).start

consuming = connection.create_channel
consuming.queue("bunny.traffic", durable: true).subscribe(manual_ack: true) do |delivery, _, number|
  report("handled", number)
  consuming.ack(delivery.delivery_tag)
end

publishing = connection.create_channel
publishing.confirm_select
(1..).each do |number|
  sleep 0.05 while recovering
  begin
    before = attempts
    publishing.default_exchange.publish(number.to_s, routing_key: "bunny.traffic", persistent: true)
    # A recovery forgets the unconfirmed messages, and wait_for_confirms then returns true without a confirm.
    report(publishing.wait_for_confirms && attempts == before ? "sent" : "failed", number)
  rescue StandardError => e
    warn "send #{number}: #{e.inspect}"
    report("failed", number)
  end
  sleep 0.05
end
