# Bunny in the restart test. restart_test.go describes the output.
require "bunny"

$stdout.sync = true

def report(event, number)
  $stdout.write("#{event} #{number}\n")
end

connection = Bunny.new(ENV.fetch("AMQP_URL").chomp("/"), log_file: $stderr).start

consuming = connection.create_channel
consuming.queue("bunny.traffic", durable: true).subscribe(manual_ack: true) do |delivery, _, number|
  report("handled", number)
  consuming.ack(delivery.delivery_tag)
end

publishing = connection.create_channel
publishing.confirm_select
(1..).each do |number|
  begin
    publishing.default_exchange.publish(number.to_s, routing_key: "bunny.traffic", persistent: true)
    report(publishing.wait_for_confirms ? "sent" : "failed", number)
  rescue StandardError => e
    warn "send #{number}: #{e.inspect}"
    report("failed", number)
  end
  sleep 0.05
end
