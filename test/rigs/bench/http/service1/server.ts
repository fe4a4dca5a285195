/** The benchmark's service. It serves 1 KiB responses, and downloads and uploads of any length. */
import { createServer } from 'node:http'

const ANSWER = Buffer.alloc(1024, 'x')
const NOTES = Buffer.from(
  JSON.stringify(Array.from({ length: 20 }, (_, id) => ({ id, text: `the text of note ${id}` })))
)
const PIECE = Buffer.alloc(64 * 1024)

createServer((request, response) => {
  const { method, url = '/' } = request
  if (method === 'POST') {
    let bytes = 0
    request.on('data', (piece: Buffer) => {
      bytes += piece.length
    })
    request.on('end', () => response.end(String(bytes)))
    return
  }
  if (url === '/notes') {
    response.writeHead(200, { 'content-type': 'application/json', 'content-length': NOTES.length }).end(NOTES)
    return
  }
  const length = Number(/^\/(\d+)$/.exec(url)?.[1] ?? 0)
  if (length === 0) return response.setHeader('content-length', ANSWER.length).end(ANSWER)
  response.setHeader('content-length', length)
  let left = length
  const write = (): void => {
    while (left > 0) {
      const piece = PIECE.subarray(0, Math.min(left, PIECE.length))
      left -= piece.length
      if (!response.write(piece)) return void response.once('drain', write)
    }
    response.end()
  }
  write()
}).listen(Number(process.env['PORT']), '127.0.0.1')
