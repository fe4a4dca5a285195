/** Packs the upgrades of the bundled examples, and simulates each of them as `upstart sim --upgrade` does. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, globSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { draftOptions, pack, readDefinition } from '../../node/authoring/pack/pack.ts'
import { labelsOf } from '../../sim/network/topology.ts'
import { formatSummary } from '../../sim/runs/terminal.ts'
import { compile } from '../../sim/scenario-file/compile.ts'
import { UpgradeFiles } from './upgrade-files.ts'

const EXAMPLES = join(import.meta.dirname, '../../examples')
const FLEET = { peers: 12, groups: { size: 3 }, labels: { role: { relay: '50%', store: '50%' } } }
/** A scenario describes servers itself, so their files are refused. */
const SERVERS = ['etcd', 'nats', 'postgres', 'redis']
/** Stands in for the first version of the S3 server, which `upstart init` generates from a running one. */
const ADOPTED = `import { defineUpgrade } from 'upstart-peer'
const object = { command: ['s3rver'], listen: 4568, http: true }
export default defineUpgrade({ version: 1, description: 'adopted', classes: { Store: { object } } })`

const sources = globSync('**/upgrade.ts', { cwd: EXAMPLES, exclude: ['**/node_modules'] }).map(dirname)

describe('the examples in the simulator', function () {
  this.timeout(300_000)
  let files: UpgradeFiles
  beforeEach(() => {
    files = new UpgradeFiles()
  })
  afterEach(() => files.remove())

  /** Packs a version after its predecessors, and returns the name of its file. */
  async function packVersion(source: string): Promise<string> {
    const [example] = source.split('/') as [string]
    const place = (...path: string[]): string => join(files.folder, ...path)
    cpSync(join(EXAMPLES, example), place(example), { recursive: true })
    if (!existsSync(place(example, 'v1'))) {
      mkdirSync(place(example, 'v1'))
      writeFileSync(place(example, 'v1/upgrade.ts'), ADOPTED)
    }
    const { version } = await readDefinition(place(source, 'upgrade.ts'))
    const parents: string[] = []
    for (let number = 1; number <= version; number++) {
      const directory = place(number === version ? source : join(dirname(source), `v${number}`))
      // The simulator runs no programs, so the test does not download those of the servers.
      if (SERVERS.includes(example)) mkdirSync(join(directory, 'service'), { recursive: true })
      if (example === 'nats') writeFileSync(join(directory, 'service/nats-server'), '#!/bin/sh\n', { mode: 0o755 })
      const { path } = await pack(await draftOptions(directory, parents, place(`v${number}.upgrade`)))
      parents.push(path)
    }
    return `v${version}.upgrade`
  }

  for (const source of sources.filter((one) => !one.endsWith('v1')).sort())
    if (SERVERS.includes(dirname(source)))
      it(`${source} is refused, with the scenario for servers as the alternative`, async () => {
        const upgrades = [{ file: await packVersion(source) }]
        await assert.rejects(files.play({ ...FLEET, upgrades }), /a packed server cannot be simulated/)
      })
    else
      it(`${source} reaches every peer`, async () => {
        const { outcome } = await files.play({ ...FLEET, upgrades: [{ file: await packVersion(source) }] })
        const found = [outcome.outcome, outcome.upgraded.peers, outcome.waiting]
        assert.deepEqual(found, ['finished', FLEET.peers, {}], formatSummary(outcome))
      })

  it('mail/v2 is reported for each class, and its calls go to the hosts of their class', async () => {
    const upgrades = [{ file: await packVersion('mail/v2') }]
    const fleet = { peers: 12, labels: { role: { relay: '25%', store: '75%' } }, upgrades }
    const { document, enclosed } = await files.load(fleet)
    const scenario = compile(document, enclosed, 1)
    const roles = Array.from({ length: fleet.peers }, (_, node) => labelsOf(scenario, node)['role'])
    const relays = roles.filter((role) => role === 'relay').length
    const { outcome } = await files.play(fleet)
    const classes = outcome.classes!.map(({ name, upgraded }) => [name, upgraded.peers, upgraded.missing])
    assert.deepEqual(classes, [
      ['Relay', relays, 0],
      ['Mailbox', fleet.peers - relays, 0]
    ])
    assert.deepEqual([outcome.availability.calls > 0, outcome.availability.failed], [true, 0])
    assert.match(
      formatSummary(outcome),
      /class Relay: (\d) of \1 hosts upgraded.*\n {2}class Mailbox: (\d) of \2 hosts/
    )
  })
})
