import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import { type Header, pack as tarPack } from 'tar-stream'
import type { Client } from '../../../../node/index.ts'
import type { UpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import { signEntry } from '../../../../src/trust/signed-metadata.ts'
import { MAX_ENTRY_BYTES, type Manifest } from '../../../../src/upgrade/manifest.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { LiveFleet } from '../../../harness/fleet.ts'
import { FAR } from '../../../src/upgrade/fleet.ts'

/** Injects arbitrary bytes, valid or not, directly through the operator protocol. */
const inject = (
  client: Client,
  bytes: Uint8Array,
  manifest: Manifest,
  piece: (index: number) => Promise<Uint8Array>
): Promise<string> => client.injectUpgrade({ envelope: { bytes, content: manifest } as UpgradeFile['envelope'], piece })

/** Builds an archive with one entry that the packer would never produce. */
async function archiveOf(header: Partial<Header>): Promise<Uint8Array> {
  const archive = tarPack()
  archive.entry(header as Header, header.type === 'symlink' ? '' : 'export default class {}')
  archive.finalize()
  return new Uint8Array(await buffer(archive))
}

describe('invalid injections over the network are refused with the right error', function () {
  this.timeout(60_000)
  const fleet = LiveFleet.ofSuite()
  let client: Client
  let file: UpgradeFile
  let manifest: Manifest

  before(async () => {
    await fleet.embed('p0', null)
    client = await fleet.client()
    file = await fleet.pack('kv/v1')
    manifest = file.envelope.content
  })

  const refused = async (
    name: string,
    bytes: Uint8Array,
    piece = (index: number) => file.piece(index),
    content = manifest
  ): Promise<void> => {
    await assert.rejects(inject(client, bytes, content, piece), { name })
    const status = await client.status()
    assert.equal(status.head.version, 0, 'nothing refused may be in the log')
    assert.deepEqual(status.objects, {})
  }
  const signed = (change: Partial<Manifest>, signers = fleet.keys.release.slice(0, 2), expires = FAR): Uint8Array =>
    signEntry({ ...manifest, ...change }, expires, signers)
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes)

  it('an unsigned entry', async () => await refused('Unsigned', signed({}, [])))
  it('an entry signed by a stranger', async () => await refused('UnknownKey', signed({}, [fleet.keys.outsider])))
  it('an entry signed by the operator, whose role may not release upgrades', async () =>
    await refused('WrongSignature', signed({}, [fleet.keys.operator])))
  it('an entry with only one of two required signatures', async () =>
    await refused('UnderThreshold', signed({}, fleet.keys.release.slice(0, 1))))
  it('an expired entry', async () =>
    await refused('Expired', signed({}, undefined, Date.parse('2020-01-01T00:00:00Z'))))
  it('an entry of another fleet', async () =>
    await refused('WrongFleet', signed({ fleet: 'f'.repeat(64), parent: 'f'.repeat(64) })))
  it('an entry on a parent that is not the head', async () =>
    await refused('StaleParent', signed({ version: 2, parent: 'a'.repeat(64) })))

  it('U7: an upgrade of a class that does not exist, before any of its bundle is received', async () => {
    const [one] = manifest.classes
    const nothing = async (): Promise<Uint8Array> => assert.fail('a piece was asked for')
    await refused('UnknownClass', signed({ classes: [{ ...one!, from: 'Nobody' }] }), nothing)
  })

  it('an oversize entry', async () => {
    const bytes = new Uint8Array(MAX_ENTRY_BYTES + 1).fill(0x20)
    await refused('Oversize', bytes)
  })

  it('a truncated entry', async () => await refused('Malformed', file.envelope.bytes.slice(0, -10)))

  it('an entry whose manifest names a path outside of the bundle', async () => {
    const [one] = manifest.classes
    assert.throws(() => signed({ classes: [{ ...one!, object: '../../etc/passwd' }] }))
    const forged = text(file.envelope.bytes).replace(/"object":"[^"]+"/, '"object":"../../etc/x"')
    await refused('Malformed', new TextEncoder().encode(forged))
  })

  it('any bit-flipped entry', async () => {
    const bytes = file.envelope.bytes
    for (const at of [1, 40, bytes.length >> 1, bytes.length - 20]) {
      const flipped = bytes.slice()
      flipped[at]! ^= 1
      await assert.rejects(
        inject(client, flipped, manifest, (index) => file.piece(index)),
        { name: /^(Malformed|UnknownKey|WrongSignature|UnderThreshold|Unsigned|WrongFleet|UnknownStrategy)$/ }
      )
    }
  })

  it('a bit-flipped or truncated bundle', async () => {
    const flipped = async (index: number): Promise<Uint8Array> => {
      const piece = (await file.piece(index)).slice()
      piece[piece.length >> 1]! ^= 1
      return piece
    }
    await refused('WrongBundle', file.envelope.bytes, flipped)
    await refused('WrongBundle', file.envelope.bytes, async (index) => (await file.piece(index)).slice(0, -1))
  })

  for (const [what, header] of [
    ['climbs out of it', { name: '../outside.js' }],
    ['is absolute', { name: '/tmp/outside.js' }],
    ['is a link', { name: 'object.js', type: 'symlink', linkname: '/etc/passwd' }]
  ] as [string, Partial<Header>][]) {
    it(`a signed bundle with a file that ${what}`, async () => {
      const archive = await archiveOf(header)
      const table = pieceTable(archive)
      await refused('UnsafePath', signed({ bundle: table }), async () => archive, {
        ...manifest,
        bundle: table
      })
    })
  }

  it('a statement that is signed by a release key, or has expired', async () => {
    const past = fleet.statement({ what: 'pause', target: null }, Date.parse('2020-01-01T00:00:00Z'))
    await assert.rejects(client.injectStatement(past), { name: 'Expired' })
    await assert.rejects(client.injectStatement(file.envelope.bytes), { name: 'Malformed' })
  })

  it('the valid entry is accepted afterwards, and injecting it again gives the same result', async () => {
    assert.match(await client.injectUpgrade(file), /version 1/)
    assert.match(await client.injectUpgrade(file), /version 1/)
    assert.equal((await client.status()).head.version, 1)
  })
})
