// Usage: node publish.mjs QUEUE PRODUCER SEQ TEXT. The same producer and sequence never store a second copy.
import { post } from "./weida.mjs";

const [queue, producer, seq, text] = process.argv.slice(2);
const result = await post(queue, "", text, { want: "stored:flushed", producer, seq });
if (result.outcome !== "ok") throw new Error(result.detail);
console.log(`published at offset ${result.offset}`);
