/** Counts the bundle data that real peers transfer (SPEC D8). */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'
import { LiveFleet, until } from '../../../harness/fleet.ts'
import { ballast, type MadeUpgrade, makeUpgrade, muchLater } from '../../../harness/sized-upgrades.ts'

const MIB = 2 ** 20

describe('bundles between real peers', function () {
  this.timeout(120_000)
  const fleet = LiveFleet.ofEachTest()
  let made: MadeUpgrade[]
  beforeEach(async () => {
    made = []
  })

  const inject = async (peer: RunningPeer, files: Map<string, Uint8Array>) => {
    const upgrade = await makeUpgrade(fleet.keys, made, files, muchLater)
    const client = await fleet.client(peer.addresses())
    let injected = 0
    await client.injectUpgrade(upgrade, (_, of) => {
      injected = of
    })
    return { ...upgrade.envelope.content.bundle, injected }
  }
  const folder = (name: string, sha256: string) => join(fleet.directory, name, 'bundles', `${sha256}.pieces`)
  const piecesOf = (name: string, sha256: string): string[] => {
    try {
      return readdirSync(folder(name, sha256)).filter((one) => !one.endsWith('.draft'))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return []
      throw error
    }
  }
  const has = (name: string, { sha256, pieces }: { sha256: string; pieces: string[] }) =>
    until(`${name} has all pieces`, () => piecesOf(name, sha256).length === pieces.length, 60_000)

  it('only the changed files of a version are transferred, even from the operator', async () => {
    const source = await fleet.embed('source')
    await fleet.embed('other')
    const files = ballast(8 * MIB)
    const first = await inject(source, files)
    await has('other', first)
    const before = source.status().bundles.sentBytes
    assert.ok(before >= first.length)
    files.set('ballast/10', ballast(MIB).get('ballast/64')!)
    const second = await inject(source, files)
    await has('other', second)
    const known = new Set(first.pieces)
    const changed = second.pieces.flatMap((piece, index) => (known.has(piece) ? [] : [second.lengths![index]!]))
    assert.ok(second.injected === changed.length && changed.length <= 6, `${second.injected} pieces were injected`)
    const bytes = changed.reduce((sum, one) => sum + one, 0)
    assert.equal(source.status().bundles.sentBytes - before, bytes)
  })

  it('D8: after kill -9 during a download, verified pieces are not fetched again', async () => {
    // The upload is slow enough that the receiver can be killed during the transfer.
    const source = await fleet.embed('source', 'g0', { uploadLimitKib: 2048 })
    const daemon = await fleet.spawn('other')
    const bundle = await inject(source, ballast(6 * MIB))
    await until('a few pieces are there', () => piecesOf('other', bundle.sha256).length >= 4, 60_000)
    const exit = once(daemon.process, 'exit')
    daemon.process.kill('SIGKILL')
    await exit
    const held = piecesOf('other', bundle.sha256)
    assert.ok(held.length < bundle.pieces.length, 'it was killed on the way')
    const filesOf = () => held.map((name) => statSync(join(folder('other', bundle.sha256), name)).ino)
    const before = filesOf()
    await fleet.spawn('other')
    await has('other', bundle)
    // A piece that was stored again would be a different file.
    assert.deepEqual(filesOf(), before)
  })
})
