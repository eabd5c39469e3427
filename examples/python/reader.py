import sys

import weida

client = weida.Client(sys.argv[1])
for record in client.read("clicks", start="2h"):  # follow=True waits for more
    print(f"read {record.offset}: {record.text}")
