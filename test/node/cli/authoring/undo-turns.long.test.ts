/** Takes real peers through a version whose shared scheduling function reads the load, and through its rollback (SPEC S59, S64). */
import assert from 'node:assert/strict'
import { mkdtemp, readFile, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createPeer, type RunningPeer } from '../../../../node/index.ts'
import { startHere } from '../../../harness/embedded-peers.ts'
import { allAt, until } from '../../../harness/fleet.ts'
import { removeDirectory } from '../../../harness/removal.ts'
import { INT_SET, writeSources } from '../../authoring/pack/sets.ts'
import { inProcess } from '../in-process.ts'

const RULE = `export default ({ callsPerSecond, approved }: any) =>
  approved ? { go: true } : { wait: callsPerSecond > 0 ? 'busy' : 'idle', inMs: 5000 }`
const UPGRADE = `import { custom, defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 2, description: 'the same', classes: {
  IntSet: { object: './int-set.ts', past: 'subtype', schedule: { when: custom('../rule.ts'), constraints: [] } } } })`
const BOUND_MS = 120_000

describe('the rollback of a version with its own scheduling function', function () {
  this.timeout(400_000)
  let directory: string
  let a: RunningPeer
  let b: RunningPeer

  async function upstart(line: string): Promise<string> {
    const { code, out, error } = await inProcess(directory, line.split(' '), 'upstart')
    assert.equal(code, 0, `${line}: ${out}${error}`)
    return `${error}${out}`
  }
  const shown = (peer = a) => peer.status().objects['IntSet']!

  beforeEach(async () => {
    directory = await mkdtemp(join(tmpdir(), 'upstart-turns-'))
    await writeSources(join(directory, 'v1'), INT_SET)
    await writeSources(join(directory, 'v2'), { ...INT_SET, 'upgrade.ts': UPGRADE })
    await writeFile(join(directory, 'rule.ts'), RULE)
    for (const name of ['operator', 'author']) await upstart(`keygen ${name}`)
    await upstart('root new --open --root operator.pub --release author.pub --operator operator.pub --sign operator')
    const root = await readFile(join(directory, 'root.json'))
    a = await createPeer({ data: join(directory, 'a'), name: 'a', group: 'g', http: 'off', sandbox: 'auto', root })
    b = await startHere(
      { data: join(directory, 'b'), name: 'b', group: 'g', sandbox: 'none', bootstrap: a.addresses() },
      root
    )
    Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: a.addresses()[0]! })
    await until('they know each other', () => a.status().peers.length === 2, BOUND_MS)
    await upstart('roster --group g --sign operator')
    await upstart('pack v1 --sign author -o v1.upgrade')
    await upstart('pack v2 --parent v1.upgrade --no-check --sign author -o v2.upgrade')
    await upstart('inject v1.upgrade')
    await until('both run version 1', () => allAt(a.status(), 'IntSet', 1, 2), BOUND_MS)
    await upstart('inject v2.upgrade')
  })
  afterEach(async () => {
    for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
    await Promise.all([a.close(), b.close()])
    removeDirectory(directory)
  })

  async function upgradeAndLoseB(): Promise<void> {
    await upstart('approve 2 --sign operator')
    await until('both run version 2', () => allAt(a.status(), 'IntSet', 2, 2), BOUND_MS, shown)
    await b.close()
    await until('b is missed', () => a.status().peers.some(({ missed }) => missed), BOUND_MS)
  }

  it('names the absent member, waits for it, and goes on after the printed command', async () => {
    const isBusy = async (): Promise<boolean> => {
      await a.call({ class: 'IntSet', version: 1, method: 'contains', args: [1], to: { peer: a.id } })
      return shown().reason === 'shared/rule.js says: busy' && shown(b).reason === 'shared/rule.js says: idle'
    }
    await until('each function sees the load of its own peer', isBusy, BOUND_MS, shown)
    await upgradeAndLoseB()
    const text = await upstart('undo --sign author')
    assert.match(
      text,
      /group g go one at a time, by permit.*\nwarning: b \S+ cannot be reached.*--no-turns[\s\S]*sent version 3/
    )
    assert.match(text, /waits until b .*upstart hasten 3/)
    await until('a waits for the permit', () => shown().why?.kind === 'permit', BOUND_MS, shown)
    const status = await inProcess(directory, ['status'], 'upstart')
    assert.match(status.out, /upstart hasten 3/)
    const again = await inProcess(directory, 'undo --no-turns --sign author'.split(' '), 'upstart')
    assert.match(again.error, /is itself a rollback.*upstart hasten 3/)
    assert.doesNotMatch(await upstart('hasten 3 --sign operator'), /upstart hasten 3/)
    await until('a runs version 3', () => shown().version === 3, BOUND_MS, shown)
  })

  it('goes at once with --no-turns', async () => {
    await upgradeAndLoseB()
    const refused = await inProcess(directory, 'undo --no-turns --sign author'.split(' '), 'upstart')
    assert.match(refused.error, /UnderThreshold: .*operator key/)
    assert.equal(a.status().head.version, 2)
    assert.match(await upstart('undo --no-turns --sign author --sign operator'), /takes no turns/)
    await until('a runs version 3', () => shown().version === 3, BOUND_MS, shown)
  })
})
