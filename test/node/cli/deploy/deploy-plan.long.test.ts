/** The plan of `deploy --dry-run` for really packed versions of a unit and a program, and a fleet that the test describes. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { type Parent, readParents, unpackUpgrade } from '../../../../node/authoring/pack/parent-files.ts'
import { describePlan, type PlanInput, planDeployment } from '../../../../node/cli/deploy/deploy-plan.ts'
import type { PeerStatus } from '../../../../node/peer/status/report/status.ts'
import { ContextFleet } from '../context-fleet.ts'

describe('the plan of a deployment', function () {
  this.timeout(600_000)
  let fleet: ContextFleet
  const chain: Parent[] = []

  async function pack(db: string, probe: string, others = {}): Promise<void> {
    const version = chain.length + 1
    const server = { unit: 'db.service', packages: { db }, directory: './hooks', ready: ['./ready.sh'] }
    const definition = JSON.stringify({ version, description: '', classes: { Db: { server }, ...others } })
    mkdirSync(fleet.path(`v${version}/hooks`), { recursive: true })
    writeFileSync(fleet.path(`v${version}/hooks/ready.sh`), `#!/bin/sh\n${probe}\n`, { mode: 0o755 })
    writeFileSync(
      fleet.path(`v${version}/upgrade.ts`),
      `import { defineUpgrade } from 'upstart-peer'\nexport default defineUpgrade(${definition})\n`
    )
    const parents = chain.map(({ path }) => ` --parent ${path}`).join('')
    await fleet.upstart(`pack v${version} --no-check --no-undo${parents}`)
    chain.push(...(await readParents([fleet.path(`v${version}.upgrade`)])))
  }

  before(async () => {
    fleet = await ContextFleet.create()
    const object = { command: ['web'], http: true }
    await pack('1', 'ping', { Web: { object } })
    await pack('1', 'pong')
    await pack('2', 'pong', { Web: { object, past: 'subtype' } })
  })
  after(() => fleet.close())

  function peerAt(name: string, version: number): PeerStatus {
    const record = { version, entry: chain[version - 1]?.hash.slice(0, 12) ?? '' }
    return {
      peer: name,
      name,
      self: name === 'a',
      objects: { Db: record, Web: record }
    } as never
  }
  const plan = (version: number, ...peers: PeerStatus[]) =>
    planWith(version, { status: { peers, log: [], fleetProblems: [] } })
  const planWith = (version: number, more: Pick<PlanInput, 'status'> & Partial<PlanInput>) =>
    planDeployment({
      ...{ chain: chain.slice(0, version), rivals: [], hasRollback: false, ...more },
      unpack: async (hash) => {
        await unpackUpgrade(chain.find((one) => one.hash === hash)!.path, fleet.path(hash))
        return fleet.path(hash)
      }
    })

  it('a corrected hook restarts no member', async () => {
    const [db] = await plan(2, peerAt('a', 1), peerAt('empty', 0))
    assert.deepEqual(
      db!.members.map(({ peers, from, restarts, triedHooks }) => [
        peers.map(({ name }) => name),
        from,
        restarts,
        triedHooks
      ]),
      [
        [['a'], 1, false, ['ready']],
        [['empty'], null, false, ['ready']]
      ]
    )
    assert.deepEqual(db!.members[0]!.changes, ['ready.sh'])
  })

  it('promises no rollback on a host that cannot download its installed packages', async () => {
    const rollbackLine = async (...lacking: string[]) => {
      const fleetProblems = lacking.map((peer) => ({ kind: 'unit-no-rollback', subject: { peer, object: 'Db' } }))
      const log = [{ classes: [{ name: 'Db', object: 'Db' }] }]
      const status = { peers: [peerAt('a', 2), peerAt('b', 2)], log, fleetProblems } as never
      const [db] = await planWith(3, { status, hasRollback: true })
      return `${db!.rollback} | ${/rollback: (.*)/.exec(describePlan(db!))![1]}`
    }
    assert.equal(await rollbackLine(), 'yes | yes')
    assert.match(await rollbackLine('b'), /^yes \| yes, with exceptions, because .* on b …b$/)
    assert.match(await rollbackLine('a', 'b'), /^no \| no, because .* on a …a, b …b$/)
  })

  it('other packages and a program restart, and a member that lags takes the version in between first', async () => {
    const [db, web] = await plan(3, peerAt('a', 1))
    assert.match(
      describePlan(db!),
      /from version 2:\n +changes: package db 1 → 2\n +restart: yes.*1 per group at a time/s
    )
    const { kind, members, rehearsal, rollback } = web!
    assert.deepEqual([kind, members[0]!.restarts, rehearsal, rollback], ['program', true, 'canaries', 'no'])
  })
})
