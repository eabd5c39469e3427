"""Usage: worker.py QUEUE. Prints and accepts each message. One that fails comes back after 5 s."""
import base64, json, sys
from weida import post

queue = sys.argv[1]
while True:
    answer = post(queue, "/receive", b"", wait="20s", ackTimeout="1m")
    if "messages" not in answer:
        sys.exit(answer["message"])
    for message in answer["messages"]:
        body = message["body"].encode() if "body" in message else base64.b64decode(message["bodyBase64"])
        settlement = {"receipt": message["receipt"], "verb": "accept"}
        try:
            print("received:", body.decode(), flush=True)  # the work goes here
        except Exception as error:
            print("failed:", error, file=sys.stderr)
            settlement.update(verb="release", delay="5s")
        answer = post(queue, "/settle", json.dumps({"settlements": [settlement]}).encode())
        print("settled:", answer.get("results", [answer])[0].get("code") or "ok", flush=True)
