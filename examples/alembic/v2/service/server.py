import json, os, sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer

COLUMN = "body"
db = sqlite3.connect("data/notes.db")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps([note for (note,) in db.execute(f"SELECT {COLUMN} FROM notes ORDER BY id")]).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        note = self.rfile.read(int(self.headers["content-length"])).decode()
        with db:
            db.execute(f"INSERT INTO notes ({COLUMN}) VALUES (?)", [note])
        self.do_GET()


HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
