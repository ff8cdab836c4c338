"""Two threads take two locks in opposite orders, while the main thread waits for clients."""

import socketserver
import threading

accounts = threading.Lock()
ledger = threading.Lock()
both_hold_one = threading.Barrier(2)


def transfer():
    with accounts:
        both_hold_one.wait()
        ledger.acquire()


def audit():
    with ledger:
        both_hold_one.wait()
        print("hanging", flush=True)
        accounts.acquire()


threading.Thread(target=transfer).start()
threading.Thread(target=audit).start()
socketserver.TCPServer(("127.0.0.1", 0), socketserver.BaseRequestHandler).serve_forever(poll_interval=1000)
