/**
 * The proxy that an author would write without simulation objects. It does the same translation as `service2/past-service.ts`,
 * using Node's `http` module.
 */
import { Agent, createServer, request as send } from 'node:http'

const [port, service] = process.argv.slice(2).map(Number)
const agent = new Agent({ keepAlive: true, maxSockets: 256 })

createServer((request, response) => {
  const { method, url, headers } = request
  const asked = send({ agent, host: '127.0.0.1', port: service, method, path: url, headers }, (answer) => {
    const { statusCode = 502, headers: answered } = answer
    if (url !== '/notes') {
      response.writeHead(statusCode, answered)
      return void answer.pipe(response)
    }
    const pieces: Buffer[] = []
    answer.on('data', (piece: Buffer) => pieces.push(piece))
    answer.on('end', () => {
      const notes = JSON.parse(String(Buffer.concat(pieces))) as { text: string }[]
      const body = Buffer.from(JSON.stringify(notes.map(({ text }) => text)))
      response.writeHead(statusCode, { ...answered, 'content-length': body.length }).end(body)
    })
  })
  asked.on('error', () => response.writeHead(502).end())
  request.pipe(asked)
}).listen(port, '127.0.0.1')
