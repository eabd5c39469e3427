import { EventPattern } from "@nestjs/microservices";
import { lastValueFrom } from "rxjs";
import { moduleOf, serve } from "./nest.js";
import { handled, keepSending, url } from "./traffic.js";

class Handlers {
  work(number, context) {
    handled(number);
    context.getChannelRef().ack(context.getMessage());
  }
}

const app = moduleOf(Handlers, { work: EventPattern });
const client = await serve(app, { urls: [url], queue: "nest.traffic", persistent: true }, { noAck: false });
await keepSending((number) => lastValueFrom(client.emit("work", number), { defaultValue: null }));
