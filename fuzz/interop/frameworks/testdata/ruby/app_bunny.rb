# Bunny with its default settings.
require "bunny"
require "timeout"

$stdout.sync = true
CONNECTION = Bunny.new(ENV.fetch("AMQP_URL").chomp("/")).start

# Yields a new channel and a local queue for what the consumers get. Returns whether the block's result is true.
def step(name)
  Timeout.timeout(15) { yield(CONNECTION.create_channel, Queue.new) or raise "wrong result" }
  puts "ok #{name}"
  true
rescue StandardError => e
  puts "FAIL #{name}: #{e.message}"
  false
end

results = []

results << step("100 confirmed messages") do |channel, got|
  channel.confirm_select
  channel.prefetch(10)
  jobs = channel.queue("bunny.jobs", durable: true)
  jobs.subscribe(manual_ack: true) do |delivery, _, body|
    channel.ack(delivery.delivery_tag)
    got << body
  end
  100.times { |i| jobs.publish(i.to_s) }
  channel.wait_for_confirms && 100.times.all? { |i| got.pop == i.to_s }
end

results << step("request") do |channel, got|
  channel.queue("bunny.rpc", auto_delete: true).subscribe do |_, properties, body|
    channel.default_exchange.publish("#{body}!", routing_key: properties.reply_to)
  end
  replies = channel.temporary_queue
  replies.subscribe { |_, _, body| got << body }
  channel.default_exchange.publish("r", routing_key: "bunny.rpc", reply_to: replies.name)
  got.pop == "r!"
end

results << step("delayed retry, counted by x-death") do |channel, got|
  wait, back = %w[bunny.wait bunny.back].map { |name| channel.topic(name, durable: true) }
  delay = { "x-message-ttl" => 300, "x-dead-letter-exchange" => back.name }
  channel.queue("bunny.retry", durable: true, arguments: delay).bind(wait, routing_key: "#")
  work = channel.queue("bunny.work", durable: true, arguments: { "x-dead-letter-exchange" => wait.name })
  work.bind(back, routing_key: "#")
  work.subscribe(manual_ack: true) do |delivery, properties, _|
    deaths = properties.headers&.dig("x-death", 0, "count") || 0
    got << deaths
    deaths < 2 ? channel.reject(delivery.delivery_tag) : channel.ack(delivery.delivery_tag)
  end
  work.publish("x")
  3.times.all? { |i| got.pop == i }
end

exit!(results.all?)
