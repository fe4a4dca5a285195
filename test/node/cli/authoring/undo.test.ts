/** Tests that `upstart undo` restores the previous code, and keeps the current state and callers (SPEC C37, U12). */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, mkdir, mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'
import { openTrust } from '../../../../src/trust/trust.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { FakeFleet } from '../fake-fleet.ts'
import { type Ended, inProcess } from '../in-process.ts'
import { ROLLBACK } from './sets-rollback.ts'

const SETS = resolve(import.meta.dirname, '../../../../examples/sets')

describe('upstart undo', function () {
  this.timeout(240_000)
  let directory: string
  /** The second peer is on hold, and never runs version 2. */
  const peers: RunningPeer[] = []

  const run = (line: string): Promise<Ended> => inProcess(directory, line.split(' '), 'upstart')
  const upstart = async (line: string): Promise<string> => {
    const { code, out, error } = await run(line)
    assert.equal(code, 0, `${line}: ${out}${error}`)
    return out.trim()
  }
  const write = async (sources: Record<string, string>): Promise<void> => {
    await mkdir(join(directory, 'v2/undo'), { recursive: true })
    for (const [name, text] of Object.entries(sources)) await writeFile(join(directory, 'v2/undo', name), text)
  }

  before(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-undo-'))
    for (const name of ['models.ts', 'package.json', 'v1', 'v2'])
      await cp(join(SETS, name), join(directory, name), { recursive: true })
    for (const name of ['root', 'alice', 'bob']) await upstart(`keygen ${name}`)
    await upstart('root new --open --root root.pub --release 2:alice.pub,bob.pub --operator root.pub --sign root')
    process.env['UPSTART_ROOT'] = 'root.json'
    await upstart('pack v1 --sign alice --sign bob -o v1.upgrade')
    for (const name of ['p1', 'p2']) {
      const bootstrap = peers[0]?.addresses() ?? []
      const configuration = { data: join(directory, name), sandbox: 'none', group: 'g', bootstrap }
      peers.push(await startHere(configuration, await readFile(join(directory, 'root.json'))))
    }
    process.env['UPSTART_PEER'] = peers[0]!.addresses()[0]!
    await until('they know each other', () => peers[0]!.status().peers.length === 2)
    await upstart('roster --group g --sign root')
    await upstart('inject v1.upgrade')
    await upstart('wait 1 --for 30s --interval 50ms')
  })
  after(async () => {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    await Promise.all(peers.map((peer) => peer.close()))
    removeDirectory(directory)
  })

  it('U12: pack refuses a rollback that violates its specification or replaces nothing @long', async () => {
    const wrong = ROLLBACK['transform.ts'].replace(/past\.state\.put.*/, '')
    await write({ ...ROLLBACK, 'transform.ts': wrong })
    const pack = 'pack v2 --parent v1.upgrade --sign alice --sign bob -o v2.upgrade'
    const broken = await run(pack)
    assert.match(broken.error, /^upstart: CheckFailed: .*rollback .*IntSet .*specification/)
    await write({ 'upgrade.ts': ROLLBACK['upgrade.ts'].replace(/ {2}replaces.*\n| {6}ways.*\n/g, '') })
    assert.match((await run(`${pack} --no-check`)).error, /v2\/undo: .*write "replaces: \[2\]"/)
  })

  it('U12: pack refuses a rollback that cannot start although the previous code can', async () => {
    const stale = `import Former from '../../v1/int-set.ts'
export default class IntSet extends Former { start() { throw new Error('a stale copy') } }`
    await write({ ...ROLLBACK, 'int-set.ts': stale })
    const { error } = await run('pack v2 --parent v1.upgrade --no-check -o v2.upgrade')
    assert.match(error, /^upstart: CheckFailed: .*v2\/undo: IntSet cannot start: .*a stale copy.*; remove upgrade\.ts/)
  })

  it('U12: pack says that it could not try a rollback if the previous code does not start either @long', async () => {
    const needy = `import Former from '../v1/int-set.ts'
export default class IntSet extends Former { start() { throw new Error('no data') } }`
    await write(ROLLBACK)
    const project = join(directory, 'needy')
    for (const name of ['models.ts', 'package.json', 'v1', 'v2'])
      await cp(join(directory, name), join(project, name), { recursive: true })
    await cp(join(project, 'v1'), join(project, 'first'), { recursive: true })
    await writeFile(join(project, 'first/int-set.ts'), needy)
    await upstart('pack needy/first --no-check -o needy1.upgrade')
    await writeFile(join(project, 'v2/undo/int-set.ts'), needy.replace('../', '../../').replace('no data', 'stale'))
    const said = await upstart('pack needy/v2 --parent needy1.upgrade --no-check -o needy2.upgrade')
    assert.match(said, /rollback of IntSet could not be tried.*stale.*no data/s)
  })

  it('C37: a version without a rollback is refused before anything is signed', async () => {
    const first = await run('undo --sign nobody')
    assert.match(first.error, /Usage: version 1 .*generate the next version: upstart init/)
    const fake = new FakeFleet()
    fake.status.fork = [2, 2].map((version, at) => ({ version, hash: String(at).repeat(64) }))
    const disputed = await inProcess(directory, ['undo', '--sign', 'nobody'], 'upstart', fake.connect)
    assert.match(disputed.error, /^upstart: Fork: .*version 2/)
  })

  it('init --undo generates a missing rollback from the code and adapters in the fleet', async () => {
    removeDirectory(join(directory, 'v2/undo'))
    await upstart('pack v2 --parent v1.upgrade --sign alice --sign bob --no-check -o plain.upgrade')
    const fake = new FakeFleet()
    fake.trust = openTrust(await readFile(join(directory, 'root.json')))
    assert.equal((await inProcess(directory, ['inject', 'plain.upgrade'], 'upstart', fake.connect)).code, 0)
    const [hash] = fake.upgrades.keys()
    assert.equal((await inProcess(directory, ['inject', 'v1.upgrade'], 'upstart', fake.connect)).code, 0)
    fake.status.log[0]!.hash = [...fake.upgrades.keys()][1]!
    fake.status.log.push({ ...fake.status.log[0]!, version: 2, hash: hash! })
    const refused = await inProcess(directory, ['undo', '--sign', 'nobody'], 'upstart', fake.connect)
    assert.match(refused.error, /Usage: version 2 .*upstart init --running --undo/)
    const { directory: made, notes } = JSON.parse(
      await upstart('init . --undo --parent v1.upgrade --parent plain.upgrade --json')
    )
    assert.equal(made, 'v3')
    assert.match(notes[0], /v3\/transform\.ts/)
    const parents = '--parent v1.upgrade --parent plain.upgrade'
    const packed = JSON.parse(await upstart(`pack v3 ${parents} --no-check --sign alice -o v3.upgrade --json`))
    assert.deepEqual(packed.classes, [{ from: 'ColorSet', to: 'IntSet' }])
    const elsewhere = await upstart(`init elsewhere --undo ${parents}`)
    assert.match(elsewhere, /former\/future-color-set\.js/)
    await upstart(`pack elsewhere/v3 ${parents} --no-check --sign alice -o v3.upgrade`)
    removeDirectory(join(directory, 'v3'))
  })

  it('C37: the old code gets the newer state, and callers of the newer version keep working @long', async () => {
    await write(ROLLBACK)
    const packed = await upstart('pack v2 --parent v1.upgrade --sign alice --sign bob -o v2.upgrade')
    assert.match(packed, /undo\/bundle\.tar/)
    await upstart('call IntSet insert 1 --at 1')
    const [first, second] = peers as [RunningPeer, RunningPeer]
    const both = [first.id, second.id]
    await upstart(`hold ${second.id} --sign root`)
    await upstart('inject v2.upgrade')
    await until('one runs version 2', () => first.status().objects['IntSet']?.version === 2)
    for (const id of both) await upstart(`call ColorSet insertColor 2 red --at 2 --host ${id}`)

    assert.match((await run('undo --sign root')).error, /^upstart: WrongSignature/)
    assert.equal(existsSync(join(directory, 'undo-2.upgrade')), false)
    const short = JSON.parse(await upstart('undo --sign alice --json'))
    assert.deepEqual([short.injected, short.version, short.replaces], [false, 3, 2])
    assert.deepEqual(short.classes, [{ from: 'ColorSet', to: 'IntSet' }])
    // The second signer can repeat the command instead of using "upstart sign".
    assert.partialDeepStrictEqual(JSON.parse(await upstart('undo --sign bob --json')), {
      injected: true,
      version: 3,
      replaces: 2
    })
    assert.equal(first.status().head.hash, short.hash, 'whoever undoes it makes the same upgrade')
    await upstart(`unhold ${second.id} --sign root`)
    const waited = JSON.parse(await upstart('wait 3 --for 60s --interval 50ms --json'))
    assert.partialDeepStrictEqual(waited, { outcome: 'done', version: 3, done: 2, of: 2 })

    for (const id of both) {
      assert.equal(await upstart(`call IntSet contains 2 --at 1 --host ${id}`), 'true')
      assert.equal(await upstart(`call ColorSet getColor 2 --at 2 --host ${id}`), 'red')
      await upstart(`call IntSet insert 7 --at 3 --host ${id}`)
      assert.equal(await upstart(`call ColorSet getColor 7 --at 2 --host ${id}`), 'blue')
    }
    const object = first.status().objects['IntSet']!
    assert.deepEqual([object.version, object.className], [3, 'IntSet'])
    assert.match((await run('undo --sign nobody')).error, /Usage: version 3 .*upstart wait 3/)
  })
})
