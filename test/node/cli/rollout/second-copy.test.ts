/** The wait of `inject` for a second copy of the code, against peers whose state the tests set (SPEC B11). */
import assert from 'node:assert/strict'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Connect } from '../../../../node/cli/connection.ts'
import { awaitSecondCopy } from '../../../../node/cli/rollout/second-copy.ts'
import { createArchive } from '../../../../node/peer/bundles/archive.ts'
import { writeUpgradeFile } from '../../../../node/peer/bundles/upgrade-file.ts'
import type { Status } from '../../../../node/peer/status/report/status.ts'
import { Refusal } from '../../../../src/errors.ts'
import { parseEntry, signEntry } from '../../../../src/trust/signed-metadata.ts'
import { pieceTable } from '../../../../src/upgrade/piece-table.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FAR, testFleet, testManifest } from '../../../src/upgrade/fleet.ts'
import { FakeFleet, MEMBERS } from '../fake-fleet.ts'
import { runUpstart } from '../run-upstart.ts'

const [FIRST, SECOND] = MEMBERS as [string, string]
const addressOf = (peer: string): string => `/ip4/127.0.0.1/tcp/1/p2p/${peer}`

interface Host {
  state: 'up' | 'down' | 'silent'
  hasCode: boolean
  /** Whether its record shows that it has the code. A peer that does not host the service shows nothing. */
  showsCode: boolean
}

describe('the second copy of an upgrade', () => {
  const keys = testFleet()
  let directory: string
  let hash: string
  let hosts: Map<string, Host>
  /** Called before each status, with the number of statuses since the first peer has accepted the upgrade. */
  let onStatus: (count: number) => void
  let onUpload: (peer: string) => void
  let polls: number

  before(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-copies-'))
    const bundle = await createArchive(new Map([['int-set.js', Buffer.from('export default class {}')]]))
    const manifest = testManifest(keys.trust.fleet, { bundle: pieceTable(bundle) })
    const bytes = signEntry(manifest, FAR, keys.release.slice(0, 2))
    hash = parseEntry(bytes).hash
    await writeUpgradeFile(join(directory, 'v1.upgrade'), bytes, [bundle], bundle.length)
    writeFileSync(join(directory, 'root.json'), keys.rootBytes)
  })
  after(() => removeDirectory(directory))
  beforeEach(() => {
    hosts = new Map(MEMBERS.map((peer) => [peer, { state: 'up', hasCode: false, showsCode: true }]))
    polls = 0
    onStatus = onUpload = () => undefined
  })

  function statusAt(asked: string): Status {
    const { status } = new FakeFleet()
    const head = { version: 1, hash }
    const peers = [...hosts].map(([peer, { state, hasCode, showsCode }], at) => {
      const usual = status.peers[at]!
      const phase = hasCode ? 'waiting' : 'fetching'
      const objects = showsCode ? { IntSet: { ...usual.objects['IntSet']!, version: 0, target: 1, phase } } : {}
      const facts = { self: peer === asked, missed: state === 'down', addresses: [addressOf(peer), 'no address/p2p/'] }
      return { ...usual, ...facts, name: `host${at + 1}`, head, objects }
    })
    const log = [{ ...status.log[0]!, hash, ...(hosts.get(asked)!.hasCode && { stored: true }) }]
    return { ...status, peer: asked, head, log, peers, pauses: [] } as Status
  }

  /** Like the real client, a connection uses the first peer that is not down, and learns of further peers from a status. */
  const connect: Connect = async (_, addresses) => {
    const known = addresses.map((address) => address.split('/').at(-1)!)
    const reach = async (): Promise<string> => {
      const peer = known.find((one) => (hosts.get(one)?.state ?? 'down') !== 'down')
      if (peer === undefined) throw new Refusal('Unreachable', 'connection refused')
      return hosts.get(peer)!.state === 'silent' ? await new Promise(() => undefined) : peer
    }
    return {
      ...(await new FakeFleet().connect()),
      trust: async () => keys.trust,
      status: async () => {
        if (hosts.get(FIRST)!.hasCode) onStatus(++polls)
        const status = statusAt(await reach())
        known.push(...hosts.keys())
        return status
      },
      injectUpgrade: async () => {
        const peer = await reach()
        onUpload(peer)
        if (hosts.get(peer)!.state === 'down') throw new Refusal('Unreachable', 'the connection was reset')
        hosts.get(peer)!.hasCode = true
        return 'accepted'
      }
    }
  }

  async function inject(...flags: string[]): Promise<string> {
    const access = ['--root', join(directory, 'root.json'), '--peer', addressOf(FIRST)]
    const { code, out, error } = await runUpstart(
      ['inject', join(directory, 'v1.upgrade'), ...access, ...flags],
      connect
    )
    assert.equal(code, 0, out + error)
    return out
  }

  const change = (peer: string, facts: Partial<Host>): void => void Object.assign(hosts.get(peer)!, facts)

  it('B11: inject waits until the record of a second peer shows the code', async () => {
    onStatus = (count) => change(SECOND, { hasCode: count >= 3 })
    assert.match(
      await inject(),
      /^accepted; entry \w+\nhost1 \S+ and host2 \S+ have all the code, so the roll-out no longer/
    )
  })

  it('B11: a peer that does not host the service is asked directly', async () => {
    change(SECOND, { hasCode: true, showsCode: false })
    assert.deepEqual(JSON.parse(await inject('--for', '1ms', '--json')).holders, [FIRST, SECOND])
  })

  it('B11: the wait is bounded, and does not change the exit code', async () => {
    assert.match(await inject('--for', '100ms'), /no second peer is known to have all the code.*still depends on host1/)
    assert.deepEqual(JSON.parse(await inject('--for', '1ms', '--json')).holders, [FIRST])
  })

  it('B11: there is no wait with --no-wait, or without a second reachable peer', async () => {
    assert.match(await inject('--no-wait'), /still depends on host1/)
    assert.equal(polls, 1)
    change(SECOND, { state: 'down' })
    assert.match(await inject(), /only host1 \S+ has the code of version 1, because no other peer is reachable/)
    hosts.delete(SECOND)
    assert.doesNotMatch(await inject(), /the code/)
  })

  for (const count of [1, 2])
    it(`B11: another peer gets the code if the first one dies before status ${count}`, async () => {
      onStatus = (at) => change(FIRST, { state: at >= count ? 'down' : 'up' })
      assert.match(
        await inject(),
        /host1 \S+ stopped responding, so the rest of version 1 was sent to host2.*\nonly host2/
      )
      assert.equal(hosts.get(SECOND)!.hasCode, true)
    })

  it('B11: another peer gets the code if the first one dies during the upload', async () => {
    onUpload = () => change(FIRST, { state: 'down' })
    assert.deepEqual(JSON.parse(await inject('--no-wait', '--json')).holders, [SECOND])
    assert.equal(hosts.get(SECOND)!.hasCode, true)
  })

  it('B11: the failure of all peers after the acceptance is reported, and is no error', async () => {
    onStatus = () => {
      for (const peer of MEMBERS) change(peer, { state: 'down' })
    }
    assert.match(await inject('--for', '100ms'), /no second peer is known .* \(connection refused\)/)
  })

  it('B11: a silent peer counts as failed, and its stale record is no second copy', async () => {
    change(FIRST, { hasCode: true })
    const status = statusAt(FIRST)
    change(FIRST, { state: 'silent' })
    const file = { path: join(directory, 'v1.upgrade'), version: 1, hash }
    const injection = { ...file, connect, root: keys.rootBytes, given: [addressOf(FIRST)], receiver: FIRST, status }
    const terminal = { out: () => undefined, error: () => undefined }
    const { holders } = await awaitSecondCopy(injection, terminal, { forMs: 60_000, silenceMs: 20 })
    assert.deepEqual([holders, hosts.get(SECOND)!.hasCode], [[SECOND], true])
  })
})
