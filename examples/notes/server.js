/** An ordinary HTTP service. A POST request stores its body as a note, and every request gets the list of all notes. */
import { createServer } from 'node:http'
import { DatabaseSync } from 'node:sqlite'
import { text } from 'node:stream/consumers'

const db = new DatabaseSync('notes.db')
const insert = db.prepare('INSERT INTO notes (text) VALUES (?)')
const list = db.prepare('SELECT text FROM notes ORDER BY id')

async function respond(request, response) {
  if (request.method === 'POST') insert.run(await text(request))
  response.setHeader('content-type', 'application/json')
  response.end(`${JSON.stringify(list.all())}\n`)
}

createServer((request, response) =>
  respond(request, response).catch((error) => {
    console.error(error)
    response.writeHead(500).end()
  })
).listen(process.env.PORT, '127.0.0.1')
