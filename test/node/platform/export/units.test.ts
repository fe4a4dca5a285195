/** SPEC Z15: an exported unit gives a program the same variables as its peer did, and the return blocks the unit. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { writeModules } from '../../../../node/authoring/pack/modules/author-modules.ts'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import { toCommandWords } from '../../../../node/base/os/shell-line.ts'
import { programIn } from '../../../../node/peer/bundles/packed-program.ts'
import { blockUnits } from '../../../../node/platform/export/blocked-units.ts'
import { buildProgramUnit } from '../../../../node/platform/export/service-unit.ts'
import { defineUpgrade, type ObjectCommand } from '../../../../src/index.ts'
import { objectProgramSchema } from '../../../../src/upgrade/program.ts'
import { startUnit } from './systemd.ts'

describe('the units of an export', () => {
  let directory: string
  const write = (path: string, text: string): string => {
    mkdirSync(dirname(join(directory, path)), { recursive: true })
    writeFileSync(join(directory, path), text)
    return join(directory, path)
  }
  const exportWith = (variables: string, more: object = {}) => {
    const environment = { file: write('notes.env', variables), names: ['TOKEN'] }
    const command = ['sh', '-c', 'echo "$TOKEN $PORT" > seen']
    const program = objectProgramSchema.parse({ command, environment, http: true, listen: 3000, ...more })
    const places = { exported: directory, directory, state: directory }
    const unit = buildProgramUnit({
      name: 'Unknown',
      version: 1,
      program,
      ...places,
      peer: '',
      group: '',
      user: undefined,
      port: 3000,
      labels: { clock: 'there' }
    })
    if (unit.variables !== undefined) write(unit.variables.file, unit.variables.text)
    return { ...unit, path: write(unit.file, unit.text) }
  }
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-units-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  it('lines with "export" count, and the file does not override the port', async () => {
    await once(await startUnit(exportWith('export TOKEN="a b"\nPORT=9\n').path), 'exit')
    assert.equal(readFileSync(join(directory, 'seen'), 'utf8'), 'a b 3000\n')
    assert.equal(exportWith('TOKEN=plain\n').variables, undefined)
  })

  it("the variables of a service file count, unless the host's file overrides them", async () => {
    const application = { data: [], variables: { TOKEN: 'shipped', PLAIN: 'a b' } }
    const more = { directory: './app', application, command: ['sh', '-c', 'echo "$TOKEN $PLAIN" > seen'] }
    await once(await startUnit(exportWith('TOKEN=secret\n', more).path), 'exit')
    assert.equal(readFileSync(join(directory, 'seen'), 'utf8'), 'secret a b\n')
  })

  it("Y37: the units keep the named Node.js, even if the host's file sets PATH", async () => {
    writeFileSync(join(dirname(write('own/README', '')), 'node'), '#!/bin/sh\necho "$1" > seen', { mode: 0o755 })
    const workers = { jobs: { command: ['sh', '-c', 'node work'] } }
    const application = { data: [], node: { version: 22, path: 'own/node' }, workers }
    for (const variables of ['TOKEN=a\n', 'TOKEN=a\nPATH=/usr/bin:/bin\n']) {
      const unit = exportWith(variables, { directory: './app', application, command: ['node', 'serve'] })
      assert.equal(unit.program, join(directory, 'own/node'))
      const jobs = unit.workers![0]!
      if (jobs.variables !== undefined) write(jobs.variables.file, jobs.variables.text)
      write('seen', '')
      await once(await startUnit(write(jobs.file, jobs.text)), 'exit')
      assert.equal(readFileSync(join(directory, 'seen'), 'utf8'), 'work\n')
    }
  })

  it("each worker of the host gets a unit with the service's variables", async () => {
    const workers = {
      jobs: { command: toCommandWords('echo "$TOKEN $PLAIN" > seen') },
      mail: { command: toCommandWords('A=b sleep $A') },
      clock: { command: ['true'], label: 'clock=here' }
    }
    const application = { data: [], variables: { PLAIN: 'a b' }, workers }
    const unit = exportWith('TOKEN=secret\n', { directory: './app', application })
    const [jobs, mail, ...others] = unit.workers!
    await once(await startUnit(write(jobs!.file, jobs!.text)), 'exit')
    assert.equal(readFileSync(join(directory, 'seen'), 'utf8'), 'secret a b\n')
    assert.deepEqual([mail!.file, others], ['unknown-exported-mail.service', []])
    assert.match(mail!.text, /PartOf=unknown-exported\.service.*KillMode=mixed\nTimeoutStopSec=30s\nRestart=always/s)
    assert.doesNotMatch(jobs!.text, /KillMode/)
    assert.match(unit.notes.join(), /the worker clock has no unit, because this host lacks the label clock=here/)
  })

  it('each unit has the stop signal of its process', () => {
    const workers = { jobs: { command: ['true'], stopSignal: 'SIGINT' as const }, mail: { command: ['true'] } }
    const unit = exportWith('TOKEN=1\n', {
      directory: './app',
      application: { data: [], stopSignal: 'SIGQUIT', workers }
    })
    const signals = [unit, ...unit.workers!].map(({ text }) => /^KillSignal=(.*)/m.exec(text)?.[1])
    assert.deepEqual(signals, ['SIGQUIT', 'SIGINT', undefined])
  })

  it("an application's packages are exported from its own directory", async () => {
    write('app/node_modules/a/index.js', '')
    const object = {
      command: ['true'],
      directory: './app',
      http: true,
      application: { data: [] }
    } satisfies ObjectCommand
    const { classes, programs } = defineUpgrade({ version: 1, description: '', classes: { App: { object } } })
    await writeModules(directory, await buildModules(directory, [classes[0]!.object], 'copied', programs))
    assert.deepEqual(programIn(join(directory, classes[0]!.object))!.packed!.trees, [])
  })

  it('Z12: a missing variable prevents the export', () => {
    assert.deepEqual([exportWith('OTHER=1\n').obstacles.length, exportWith('TOKEN=1\n').obstacles.length], [1, 0])
  })

  it('Z15: a blocked unit does not start, even if an earlier release wrote it', async () => {
    const { path, file, text } = exportWith('TOKEN=1\n')
    const earlier = write('earlier-exported.service', text.replace(/^ConditionPathExists=.*\n/m, ''))
    await blockUnits(directory, [file, 'earlier-exported.service'])
    for (const unit of [path, earlier]) await assert.rejects(startUnit(unit), /its condition does not hold/)
  })

  it('a rollback exports the program of the version that it restores', () => {
    write('v1/Notes.object.js', `export default objectOf({ command: ['./notes'], http: true }, import.meta.dirname)`)
    const rollback = write('Notes.as-1.object.js', `import * as module from './v1/Notes.object.js'`)
    const { program, bundle } = programIn(rollback)!
    assert.deepEqual([program.command, bundle], [['./notes'], join(directory, 'v1')])
    assert.throws(() => programIn(write('Other.as-1.object.js', '')), { name: 'DamagedStore' })
  })
})
