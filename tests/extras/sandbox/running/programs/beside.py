"""With `outside`, it has a database, runs a command, and opens its page. Otherwise it is that command's bot."""

import json
import socket
import ssl
import subprocess
import sys
import threading
import urllib.request

DATABASE, CLOSED, NOT_NAMED, PAGE = range(7777, 7781)
WITH_CERTIFI = "import certifi, ssl; context = ssl.create_default_context(cafile=certifi.where())"
WITH_SYSTEM = "import ssl; context = ssl.create_default_context()"
URL = "https://api.binance.us/api/v3/ping"
ASKING = f"import urllib.request as web; print(web.urlopen({URL!r}, context=context).read().decode())"


def answer_once(listener):
    """It answers only after the client has finished writing."""
    with listener.accept()[0] as connection:
        connection.sendall(connection.makefile("rb").read().upper())


def ask(port, text="", host="127.0.0.1"):
    try:
        with socket.create_connection((host, port)) as connection:
            if text:
                connection.sendall(text.encode())
                connection.shutdown(socket.SHUT_WR)
            return connection.makefile().read()
    except ConnectionRefusedError:
        return "refused"


def without_variables(code, **environment):
    return subprocess.check_output(
        [sys.executable, "-S", "-c", f"{code}; {ASKING}"], env=environment, text=True
    ).strip()


def with_other_list():
    try:
        return urllib.request.urlopen(URL, context=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)).status
    except OSError as error:
        return error.reason.reason


if sys.argv[1] == "outside":
    with socket.create_server(("127.0.0.1", DATABASE)) as database, socket.create_server(("127.0.0.1", NOT_NAMED)):
        threading.Thread(target=answer_once, args=[database], daemon=True).start()
        with subprocess.Popen(sys.argv[2:], stdout=subprocess.PIPE) as bot:
            found = json.loads(bot.stdout.readline())
            found |= {"page_at_other_address": ask(PAGE, "page", "127.0.0.2"), "page": ask(PAGE, "page")}
    print(json.dumps(found))
    sys.exit(bot.returncode)

with socket.create_server(("0.0.0.0", PAGE)) as page:
    found = {
        "database": ask(DATABASE, "query"),
        "closed": ask(CLOSED),
        "not_named": ask(NOT_NAMED),
        "certifi": without_variables(WITH_CERTIFI, PYTHONPATH=sys.argv[1]),
        "system": without_variables(WITH_SYSTEM),
        "other_list": with_other_list(),
    }
    print(json.dumps(found), flush=True)
    answer_once(page)
