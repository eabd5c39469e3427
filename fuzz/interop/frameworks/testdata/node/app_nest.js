// A NestJS microservice and its client.
import assert from "node:assert/strict";
import { EventPattern, MessagePattern, RpcException } from "@nestjs/microservices";
import { firstValueFrom } from "rxjs";
import { count, end, range, seen, step, until, url } from "./checks.js";
import { moduleOf, serve } from "./nest.js";

class Handlers {
  double(x) {
    return 2 * x;
  }

  bad() {
    throw new RpcException("no");
  }

  note(x) {
    seen.push(x);
  }

  flaky(x, context) {
    seen.push(x);
    if (count(x) < 3) context.getChannelRef().nack(context.getMessage());
    else context.getChannelRef().ack(context.getMessage());
  }
}

const app = moduleOf(Handlers, {
  double: MessagePattern,
  bad: MessagePattern,
  note: EventPattern,
  flaky: EventPattern,
});
let client;
const request = (pattern, x) => firstValueFrom(client.send(pattern, x));

await step("start", async () => {
  client = await serve(app, { urls: [url], queue: "nest" });
});
await step("100 requests", () =>
  Promise.all(range(100).map(async (i) => assert.equal(await request("double", i), 2 * i))),
);
await step("remote error", () => assert.rejects(request("bad", 1), { message: "no" }));
await step("event", async () => {
  client.emit("note", "e");
  await until(() => count("e"));
});
await step("retry", async () => {
  const acking = await serve(app, { urls: [url], queue: "nest.acks" }, { noAck: false });
  acking.emit("flaky", "f");
  await until(() => count("f") === 3);
});
end();
