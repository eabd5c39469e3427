"""Usage: publish.py QUEUE PRODUCER SEQ TEXT. The same producer and sequence never store a second copy."""
import sys
from weida import post

queue, producer, seq, text = sys.argv[1:]
result = post(queue, "", text.encode(), want="stored:flushed", producer=producer, seq=seq)
if result.get("outcome") != "ok":
    sys.exit(result["detail"])
print("published at offset", result["offset"])
