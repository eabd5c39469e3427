"""Sends requests to a weida node. Set WEIDA_URL; for https also WEIDA_TOKEN, and WEIDA_CA=ca.pem."""
import http.client, json, os, ssl, sys, time, urllib.error, urllib.parse, urllib.request

tls = ssl.create_default_context(cafile=os.environ.get("WEIDA_CA"))  # other connections do not trust the nodes


def post(queue, route, body, **query):
    """Returns the node's answer. Repeats the request while it may succeed later, so it must be safe to repeat."""
    url = f"{os.environ['WEIDA_URL']}/v1/queues/{urllib.parse.quote(queue, safe='')}/messages{route}"
    headers = {"X-Weida": "1"}
    if "WEIDA_TOKEN" in os.environ:
        headers["Authorization"] = "Bearer " + os.environ["WEIDA_TOKEN"]
    request = urllib.request.Request(url + "?" + urllib.parse.urlencode(query), body, headers)
    for attempt in range(10):
        try:
            with urllib.request.urlopen(request, timeout=60, context=tls) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code not in (408, 429) and error.code < 500:
                return json.load(error)
            failure = error.read().decode()
        except (OSError, http.client.HTTPException) as error:
            failure = error
        print("trying again:", failure, file=sys.stderr)
        time.sleep(min(0.1 * 2**attempt, 5))
    sys.exit("the node did not take the request")
