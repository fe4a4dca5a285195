/** SPEC Y34: a peer runs an application as its description has it, and uses the compiled copy only for earlier bundles. */
import assert from 'node:assert/strict'
import { readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { buildFiles } from '../../../../node/authoring/pack/modules/build.ts'
import { inspect, type Statics, staticsOf } from '../../../../node/authoring/pack/modules/module-exports.ts'
import { filesOf } from '../../../../node/base/sqlite/object-state.ts'
import type { PackedFiles } from '../../../../node/library/program/installation.ts'
import type { LinkPlan } from '../../../../node/peer/process-protocol/host.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { applicationOf } from '../../../../node/platform/applications/sandbox/application.ts'
import {
  type ApplicationProgram,
  DESCRIPTION_FILE,
  describeApplication,
  encodeDescriptions,
  type WrittenDescription
} from '../../../../src/upgrade/application/application-description.ts'
import { objectProgramSchema } from '../../../../src/upgrade/program.ts'
import { shell, writeFiles } from '../../library/program/application-fixture.ts'
import { Place, World } from '../../peer/processes/fixture.ts'

const MODULE = 'App.object.js'
const SERVER = `require('node:fs').appendFileSync('trace', 'command ' + process.argv[2] + ' ' + process.env.MODE)
require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT)`

/** Returns an application whose commands write the given word into its data. */
function saying(word: string): ApplicationProgram {
  const application = { data: ['trace'], variables: { MODE: word }, migrate: shell(`echo migrate ${word} > trace`) }
  const command = ['node', 'server.cjs', word]
  const program = objectProgramSchema.parse({ command, http: true, listen: 'port', directory: './code', application })
  return { ...program, application: program.application! }
}

describe('Y34: the source of the application that a peer runs', function () {
  this.timeout(120_000)
  const place = new Place()
  const bundle = join(place.directory, 'bundle')
  const host = new ProcessHost({ directory: join(place.directory, 'host'), sandbox: 'none' })
  let attempts = 0

  before(async () => {
    writeFiles(place.directory, { 'code/server.cjs': SERVER })
    const programs = { [`./${MODULE}`]: { role: 'object', ...saying('compiled') } } as const
    const { modules } = await buildFiles(place.directory, [`./${MODULE}`], 'copied', programs)
    writeFiles(bundle, { ...Object.fromEntries(modules), 'package.json': '{"type":"module"}' })
  })
  after(async () => {
    await host.close()
    place.remove()
  })

  /** Installs and starts the module, and returns what its commands have written and how long it may take to stop. */
  async function run(written: WrittenDescription | undefined) {
    const path = join(bundle, DESCRIPTION_FILE)
    if (written === undefined) rmSync(path, { force: true })
    else writeFileSync(path, encodeDescriptions({ [MODULE]: written }))
    const link: LinkPlan = {
      version: 1,
      className: 'App',
      role: 'current',
      module: join(bundle, MODULE),
      interface: { methods: { http: { kind: 'mutator', concurrent: true } }, calls: {} },
      intercepts: []
    }
    const plan = place.plan(++attempts, link)
    const object = await host.warm(plan, new World())
    await object.start()
    await object.stop(0)
    const trace = readFileSync(join(filesOf(plan.attemptDirectory, 'object'), 'trace'), 'utf8')
    return { trace, stopMs: object.application?.stopMs }
  }

  it('the description takes precedence over the compiled copy', async () => {
    const trace = 'migrate described\ncommand described described'
    assert.deepEqual(await run(describeApplication(saying('described'))), { trace, stopMs: 30_000 })
  })

  it('the compiled copy completes a description of release 0.6.0', async () => {
    const trace = 'migrate compiled\ncommand compiled compiled'
    assert.deepEqual(await run({ requires: ['time-limits'], stopMs: 9_000 }), { trace, stopMs: 9_000 })
  })

  it('the module is a stub, which declares the methods of the application wherever it is imported', async () => {
    const module = join(bundle, MODULE)
    assert.ok(statSync(module).size < 20_000, `${statSync(module).size} bytes`)
    const [found] = (await inspect([{ role: 'class', path: module, name: MODULE }])) as [Statics]
    const real = staticsOf(applicationOf(saying('compiled'), bundle, {} as PackedFiles))
    for (const field of ['methods', 'calls', 'interchangeable'] as const) assert.deepEqual(found[field], real[field])
    assert.deepEqual(found.implemented, ['http'])
  })

  it('the stub refuses to run without a description', () => assert.rejects(run(undefined), /belongs to an application/))
})
