import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { pack } from 'tar-stream'
import { streamTar } from '../../../../node/peer/bundles/archive.ts'
import type { TarHeader } from '../../../../node/peer/bundles/tar-blocks.ts'

async function assertAsReleased(headers: TarHeader[]) {
  const entries = headers.map((header) => ({ header, contents: [Buffer.alloc(header.size, 'x')] }))
  const released = pack()
  for (const { header, contents } of entries) {
    const complete = { ...header, mtime: new Date(0) } as never
    if (header.type === 'file') released.entry(complete, contents[0]!)
    else released.entry(complete)
  }
  released.finalize()
  assert.ok((await buffer(streamTar(entries))).equals(await buffer(released as never)))
}

describe('the blocks of a tar archive', () => {
  const file = (name: string, size = 0): TarHeader => ({ name, type: 'file', mode: 0o644, size })

  it('U2: names and targets at the limits of their fields have the bytes of every release', async () => {
    const lengths = [1, 98, 99, 100, 101, 154, 155, 156]
    const names = lengths.flatMap((a) => lengths.map((b) => `${'a'.repeat(a)}/${'b'.repeat(b)}`))
    // The length of an extended record gains a digit at 100 and at 1,000 bytes.
    const extended = [85, 985].flatMap((least) =>
      Array.from({ length: 8 }, (_, more) => `é${'c'.repeat(least + more)}`)
    )
    const link = (length: number): TarHeader => ({ ...file('link'), type: 'symlink', linkname: 'd'.repeat(length) })
    await assertAsReleased([...[...names, ...extended].map((name) => file(name)), ...lengths.map(link)])
  })

  it('U2: any entries have the bytes of every release', async () => {
    const word = fc.tuple(fc.constantFrom('a', 'b', 'c', '.x', ' ', '\n', 'é', '😀'), fc.integer({ min: 1, max: 60 }))
    const path = fc
      .array(word, { minLength: 1, maxLength: 6 })
      .map((words) => words.map(([text, count]) => text.repeat(count)).join('/'))
    const header = fc.oneof(
      fc.tuple(path, fc.constantFrom(0, 1, 511, 512, 513)).map(([name, size]) => file(name, size)),
      path.map((name): TarHeader => ({ name, type: 'directory', mode: 0o755, size: 0 })),
      fc.tuple(path, path).map(([name, linkname]): TarHeader => ({ ...file(name), type: 'symlink', linkname }))
    )
    await fc.assert(fc.property(fc.array(header), assertAsReleased))
  })
})
