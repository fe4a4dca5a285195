/** Checks that the generated pages are up to date. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { z } from 'zod'
import { readConfiguration } from '../../node/peer/config/configuration-loader.ts'
import { FIELDS, TASKS } from '../../node/peer/config/settings.ts'
import { FIGURES } from '../../node/peer/dashboard/metrics.ts'
import { commandsPage } from '../../scripts/src/docs/commands.ts'
import { configurationPage } from '../../scripts/src/docs/configuration.ts'
import { dependenciesPage } from '../../scripts/src/docs/dependencies.ts'
import { scenarioPage } from '../../scripts/src/docs/scenario.ts'
import { serviceSchemaFile } from '../../scripts/src/docs/service-schema.ts'
import { signalsPage } from '../../scripts/src/docs/signals.ts'
import { documentSchema } from '../../sim/scenario-file/schema.ts'
import { CALL_ERRORS, REFUSALS } from '../../src/errors.ts'
import { ALARMS } from '../../src/overlay/protocol/alarms.ts'
import { blocksOf } from './pages.ts'

const read = (page: string): string =>
  readFileSync(join(resolve(import.meta.dirname, '../../docs/reference'), page), 'utf8')
const FIX = 'run "node scripts/reference.ts"'

describe('reference pages', () => {
  it('docs/reference/commands.md is current', () => assert.equal(read('commands.md'), commandsPage(), FIX))
  it('the JSON Schema of the service file is current, and the page of that file has the same keys', () => {
    assert.equal(read('service-file.schema.json'), serviceSchemaFile(), FIX)
    const documented = [...read('service-file.md').matchAll(/^\| `(\w+)` \|/gm)].map(([, key]) => key)
    assert.deepEqual(documented, Object.keys(JSON.parse(serviceSchemaFile()).properties))
  })
  it('docs/reference/scenario.md is current, and cannot leave out a field', () => {
    assert.equal(read('scenario.md'), scenarioPage(), FIX)
    assert.throws(
      () => scenarioPage(documentSchema.extend({ tides: z.array(z.object({ at: z.int() })) })),
      /tides\[\]\.at/
    )
  })
  it('docs/reference/dependencies.md is current, and lists the shipped packages but not the development tools', () => {
    const page = read('dependencies.md')
    assert.equal(page, dependenciesPage(), FIX)
    for (const name of ['libp2p', '@libp2p/gossipsub', 'koffi', 'preact'])
      assert(page.includes(`| \`${name}\` |`), name)
    for (const name of ['mocha', 'playwright-core']) assert(!page.includes(`| \`${name}\` |`), name)
  })
  it('docs/reference/configuration.md is current, has each setting once, and its example is a valid file', async () => {
    const page = read('configuration.md')
    assert.equal(page, configurationPage(), FIX)
    assert.deepEqual(Object.values(TASKS).flat().sort(), FIELDS.map(({ name }) => name).sort())
    const directory = await mkdtemp(join(tmpdir(), 'upstart-configuration-'))
    try {
      const file = join(directory, 'peer.yaml')
      await writeFile(file, blocksOf(page)[0]!.text)
      const request = await readConfiguration(['--config', file])
      assert.equal('configuration' in request && request.configuration.drainMs, 30_000)
    } finally {
      await rm(directory, { recursive: true })
    }
  })
  it('W12: each metric, alarm, call error and refusal has a meaning and a fix', () => {
    const told = Object.entries({ ...ALARMS, ...CALL_ERRORS, ...REFUSALS })
    for (const [name, { meaning, fix }] of told)
      for (const text of [meaning, fix]) assert.match(text, /^[A-Z`].+\.$/, name)
    for (const { name, help } of FIGURES) assert.match(help, /^(?:[A-Z]|1 ).+[^.]$/, name)
  })
  it('docs/reference/signals.md is current, and lists each metric, alarm, call error and refusal', () => {
    const page = read('signals.md')
    assert.equal(page, signalsPage(), FIX)
    const names = [...FIGURES.map(({ name }) => name), ...Object.keys({ ...ALARMS, ...CALL_ERRORS, ...REFUSALS })]
    for (const name of names) assert.equal(page.split(`\n| \`${name}\` |`).length, 2, name)
  })
})
