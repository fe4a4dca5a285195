import assert from 'node:assert/strict'
import { once } from 'node:events'
import { PassThrough, Readable } from 'node:stream'
import * as fc from 'fast-check'
import { eachLine, MAX_LINE_LENGTH, readLines } from '../../../../node/base/os/lines.ts'

async function collect(lines: AsyncIterable<string>): Promise<string[]> {
  const all = []
  for await (const line of lines) all.push(line)
  return all
}

describe('reading the lines of a stream', () => {
  it('splits only at line feeds and keeps every character whole, wherever the chunks end', async () => {
    const unit = fc.constantFrom('a', 'é', '😀', '\r', '\u2028', '\u2029', '\n', 'x'.repeat(MAX_LINE_LENGTH - 1))
    const property = fc.property(fc.string({ unit }), fc.array(fc.nat()), async (start, places) => {
      const text = `${start}last`
      const bytes = Buffer.from(text)
      const cuts = [0, ...places.map((one) => one % bytes.length).sort((a, b) => a - b)]
      const chunks = cuts.map((at, index) => bytes.subarray(at, cuts[index + 1]))
      const open = () => Readable.from(chunks, { objectMode: false })
      assert.deepEqual(await collect(readLines(open())), text.split('\n'))
      const parts: string[] = []
      const stream = open()
      eachLine(stream, (part) => parts.push(part))
      await once(stream, 'end')
      assert.equal(parts.map((part) => Buffer.from(part).toString()).join(''), text.replaceAll('\n', ''))
    })
    await fc.assert(property, { seed: 1, numRuns: 300 })
  })

  it('ends when the stream is destroyed', async () => {
    const stream = new PassThrough()
    const read = collect(readLines(stream))
    stream.destroy()
    assert.deepEqual(await read, [])
  })
})
