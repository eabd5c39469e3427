import { Client } from "weida";

const client = new Client(process.argv[2]);
const reader = await client.read("clicks", { from: "2h" }); // follow: true waits for more
for await (const record of reader) console.log(`read ${record.offset}: ${record.text()}`);
