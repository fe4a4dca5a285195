/** SPEC L30, T18: `upstart remove` against the core of a peer with real keys. */
import assert from 'node:assert/strict'
import { createPublicKey } from 'node:crypto'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { checkCallees } from '../../../../node/cli/authoring/undo.ts'
import { listLostRollbacks, readRemoval } from '../../../../node/cli/rollout/remove.ts'
import { refuseNewCallsOfRemoved } from '../../../../node/peer/status/remedies/removed-callees.ts'
import { leaveVersion } from '../../../../node/peer/status/remedies/version-remedies.ts'
import type { AnnexFields } from '../../../../src/overlay/protocol/annex.ts'
import { formatRemedy } from '../../../../src/remedy.ts'
import { privateKeyFromSeed } from '../../../../src/trust/keys.ts'
import { signDirective } from '../../../../src/trust/signed-metadata.ts'
import { FAR, testFleet, testManifest } from '../../../src/upgrade/fleet.ts'
import { CoreConnection } from '../core-connection.ts'
import { runUpstart } from '../run-upstart.ts'

const UPDATED = { release: '0.5.0', obeys: ['remove'], reportsAll: true }
const EARLIER = { release: '0.4.0', reportsAll: true }
const MANUAL = { when: { kind: 'manual' as const }, constraints: [] }
const FAILING = { version: 1, entry: '', lowest: 1, highest: 1, phase: 'idle' as const, target: 0, failed: [] }

describe('upstart remove', function () {
  this.timeout(60_000)
  const fleet = testFleet()
  let directory: string
  let core: CoreConnection
  let counter = 0
  const at = (name: string): string => join(directory, name)

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-remove-'))
    for (const [name, n] of Object.entries({ root: 1, release: 2, operator: 5, new: 71 })) {
      const pem = privateKeyFromSeed(new Uint8Array(32).fill(n)).export({ format: 'pem', type: 'pkcs8' }) as string
      await writeFile(at(name), pem, { mode: 0o600 })
      await writeFile(at(`${name}.pub`), createPublicKey(pem).export({ format: 'pem', type: 'spki' }))
    }
    await writeFile(at('root.json'), fleet.rootBytes)
  })
  after(() => rm(directory, { recursive: true }))
  beforeEach(() => {
    core = new CoreConnection(fleet, { annex: UPDATED })
    core.upgrade()
  })

  /** Runs a command, checks its exit code, and returns its output on one line. */
  async function upstart(line: string, expected = 0, signer = 'operator'): Promise<string> {
    const words = line.split(' ').map((word) => (/\.(json|pub)$/.test(word) ? at(word) : word))
    const signing = /^(inject|status|history|wait)/.test(line) ? [] : ['--sign', at(signer)]
    const where = ['--root', at('root.json'), '--peer', '/ip4/127.0.0.1/tcp/1']
    const { code, out, error } = await runUpstart([...words, ...where, ...signing], core.connect)
    assert.equal(code, expected, `${line}: ${error}${out}`)
    return `${error}${out}`.replaceAll(/\s+/g, ' ')
  }

  /** Delivers the state of a second peer, on which the service keeps crashing. */
  function hear(annex: AnnexFields): string {
    const objects = { IntSet: { ...FAILING, serving: false, crashes: 5, reason: 'it exited' } }
    return core.hear(201, { counter: ++counter, head: core.peer.queries.log.head, objects }, annex)
  }
  const addService = (name: string, calls = {}, more = {}) => {
    const { methods } = testManifest('').classes[0]!.interface
    return core.upgrade({ from: null, to: name, interface: { methods, calls }, ...more })
  }
  const signLater = (sequence: number): Uint8Array => {
    const common = { format: 1, fleet: fleet.trust.fleet, sequence, note: '' } as const
    return signDirective({ ...common, what: 'later', role: 'operator' }, FAR, [fleet.operator])
  }
  const listProblems = (): string[] => core.status().fleetProblems!.map(({ kind }) => kind)

  it('ends the service, says what stays, and sends nothing when it is repeated', async () => {
    assert.match(await upstart('remove IntSet --note unused'), /ended on 1 of 1 peer.*upstart discard IntSet/)
    assert.match(await upstart('remove IntSet'), /already been removed; nothing was sent/)
    assert.deepEqual([core.peer.queries.directives.length, core.peer.queries.objects.size], [1, 0])
    assert.match(await upstart('status'), /nothing needs you: all services have been removed.*removed: IntSet/)
    assert.match(await upstart('history'), /the removal of IntSet \(unused\)/)
  })

  it('names the rollback that it rules out, which "undo" then refuses, and no advice offers', async () => {
    addService('Till', { IntSet: 1 })
    const status = core.status()
    const [, calling] = status.log
    const classes = [{ ...calling!.classes[0]!, calls: {} }]
    status.log.push({ ...calling!, version: 3, hash: 'h3', rollback: true, standing: 'faulty', classes })
    status.peers[0]!.objects['Till']!.version = 3
    assert.match(listLostRollbacks(status, 'IntSet').join(), /^version 3 can no longer be undone.*Till calls IntSet$/)
    assert.deepEqual(listLostRollbacks(status, 'Till'), [])
    const offersUndo = (): boolean => formatRemedy(leaveVersion(status, 3, null)).includes('upstart undo')
    const rollback = { classes: [{ to: 'Till', interface: { calls: { IntSet: 1 } } }] } as never
    const undo = (): void => checkCallees(status, status.log.at(-1)!, rollback)
    assert.equal(offersUndo(), true)
    undo()
    status.log[0]!.classes[0]!.removed = true
    assert.equal(offersUndo(), false)
    assert.throws(undo, { kind: 'NoRollback', problem: /Till calls IntSet, which has been removed/ })
  })

  it('lets no later version begin to call the service, but a caller that has been left may keep its calls', async () => {
    addService('Till', { IntSet: 1 })
    await upstart('remove IntSet --force')
    const deploy = (from: string | null, to: string): void =>
      refuseNewCallsOfRemoved(core.status(), {
        version: 3,
        classes: [{ from, to, interface: { calls: { IntSet: 1 } } }]
      } as never)
    assert.throws(() => deploy(null, 'Desk'), { code: 'UnknownClass', problem: /Desk calls IntSet/ })
    assert.doesNotThrow(() => deploy('Till', 'Till'))
  })

  it('refuses an unknown name, and a key of another role', async () => {
    assert.match(await upstart('remove IntSat', 1), /UnknownClass.*IntSet/)
    assert.match(await upstart('remove IntSet', 1, 'release'), /WrongSignature/)
    assert.deepEqual(core.peer.queries.directives, [])
  })

  it('refuses while another service calls it, until that service has stopped calling or is removed', async () => {
    addService('Caller', { IntSet: 1 })
    addService('Other', { IntSet: 1 })
    assert.match(await upstart('remove IntSet', 1), /StillNeeded.*Caller calls it.*Other calls it.*--force/)
    await upstart('remove Other')
    core.upgrade({ from: 'Caller', to: 'Caller' })
    await upstart('remove IntSet')
    assert.deepEqual(Object.keys(core.status().objects), ['Caller'])
  })

  it('refuses if a listener or a port has had a client within a day, unless it is forced', async () => {
    const listener = { flag: 'proxy' as const, class: 'IntSet', version: 1, address: '127.0.0.1:1', inUse: true }
    const port = { object: 'IntSet', address: '127.0.0.1:2', inUse: true as const }
    for (const use of [{ listeners: [listener] }, { ports: [port] }]) {
      core.unreachable.add(hear({ ...UPDATED, ...use }))
      assert.match(await upstart('remove IntSet', 1), /StillNeeded.*has had clients/)
    }
    assert.match(await upstart('remove IntSet --force'), /will end it on returning/)
  })

  it('refuses to free a version that only the abort of the service stops, unless it is forced', async () => {
    core.upgrade({ schedule: MANUAL })
    await upstart('abort 2')
    addService('Other')
    assert.match(await upstart('remove IntSet', 1), /StillNeeded.*keeps version 3 from rolling out/)
    await upstart('remove IntSet --force')
    assert.deepEqual([core.status().forecast?.state, listProblems()], ['done', []])
  })

  it('hides the problems and the roll-out of the service, although a peer has yet to end it', async () => {
    core.upgrade({ schedule: MANUAL })
    await upstart('pause 2')
    const other = hear(UPDATED)
    assert.notDeepEqual(listProblems(), [])
    assert.match(await upstart('remove IntSet --for 10ms --interval 5ms', 6), /has yet to end on/)
    const { forecast, pauses, tally, directives, continuesByItself } = core.status()
    assert.deepEqual([listProblems(), forecast, pauses, tally.objects, continuesByItself], [[], null, [], [], false])
    assert.deepEqual(directives![0]!.pending, [other])
    assert.match(await upstart('wait 2', 4), /has removed/)
    assert.match(await upstart('approve 2', 3), /has removed/)
    assert.match(await upstart('undo', 1), /has been removed/)
  })

  it('keeps the name taken, and lets other services be deployed', async () => {
    await upstart('remove IntSet')
    for (const deploy of [() => core.upgrade(), () => addService('IntSet')])
      assert.throws(deploy, { code: 'UnknownClass', message: /has been removed.*another name/ })
    addService('Other')
    assert.match(await upstart('status'), /nothing needs you.*version 2: .*\(Other\)/)
  })

  it('names a peer that has been downgraded, and the peers that do not know a kind', async () => {
    await upstart('remove IntSet')
    const other = hear(EARLIER)
    assert.deepEqual([listProblems(), core.status().concerns![0]!.peers], [['cannot-obey'], [other]])
    assert.match(
      await upstart('status', 0),
      /cannot obey the removal of IntSet.*may be running there.*upstart host update/
    )
    assert.match(await upstart('status'), /removed: IntSet \(not yet on /)
    assert.deepEqual(readRemoval(core.status(), 'IntSet').pending, [other])
    await writeFile(at('later.json'), signLater(1))
    assert.match(await upstart('inject later.json'), /does not know the kind "later"/)
    assert.deepEqual(core.status().directives![0]!.cannotObey.toSorted(), [core.peer.queries.id, other].sort())
  })

  it('reports a repeated directive as known, in whatever words the peer responds', async () => {
    await writeFile(at('later.json'), signLater(1))
    const connect = async () => {
      const connection = await core.connect()
      return {
        ...connection,
        injectDirective: (bytes: Uint8Array) => connection.injectDirective(bytes).then(() => 'fine')
      }
    }
    const args = ['inject', at('later.json'), '--root', at('root.json'), '--peer', '/ip4/127.0.0.1/tcp/1', '--json']
    const inject = async () => JSON.parse((await runUpstart(args, connect)).out).already
    assert.deepEqual([await inject(), await inject()], [undefined, true])
  })

  it('clears the line of progress before it prints a failure', async () => {
    const shown: string[] = []
    const { code } = await runUpstart(['remove', 'IntSet'], core.connect, { progress: (text) => shown.push(text) })
    assert.deepEqual([code, shown], [2, ['']])
  })

  it('is vouched for by a root that replaces the operator key', async () => {
    await upstart('remove IntSet')
    await upstart('root rotate --operator new.pub --out next.json', 0, 'root')
    await upstart('inject next.json')
    assert.deepEqual([core.peer.queries.roots.head.version, core.status().directives![0]!.isLapsed], [2, false])
  })

  it('still applies if a root lets it lapse, and can then be signed again', async () => {
    await upstart('remove IntSet')
    await upstart('root rotate --operator new.pub --lapse-all --out lapse.json', 0, 'root')
    await upstart('inject lapse.json')
    assert.deepEqual([core.status().directives![0]!.isLapsed, core.peer.queries.objects.size], [true, 0])
    assert.match(await upstart('remove IntSet', 1), /Lapsed/)
    await upstart('remove IntSet', 0, 'new')
    assert.equal(core.peer.queries.annexOf(core.peer.queries.id).directives!.held.length, 1)
  })
})
