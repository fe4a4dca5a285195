/** What happens to calls and errors when `upstart dev` reloads a class whose new code does not start. */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { BuiltClass } from '../../../../node/authoring/dev/built-classes.ts'
import { RunningClass } from '../../../../node/authoring/dev/running-class.ts'
import { Encoded } from '../../../../node/base/encoding/encoded-value.ts'

describe('a reload that fails', function () {
  this.timeout(60_000)
  let directory: string
  let running: RunningClass
  let logged: string[]

  /** Writes a class whose only method returns `name`. @param start the body of its `start` method */
  function build(name: string, start = ''): BuiltClass {
    const module = join(directory, `${name}.mjs`)
    writeFileSync(module, `export default class { start() { ${start} } name() { return '${name}' } }`)
    const declared = { methods: { name: { kind: 'observer' as const } }, calls: {} }
    const link = {
      role: 'current' as const,
      version: 1,
      className: 'Till',
      module,
      interface: declared,
      intercepts: []
    }
    return { name: 'Till', version: 1, links: [link], required: 1, signatures: new Map(), needs: new Map() }
  }
  const call = async () => {
    const request = { version: 1, method: 'name', args: Encoded.of([]), callId: 'id', held: false, timeoutMs: 30_000 }
    return (await running.call(request)).value
  }
  const broken = () => build('broken', "throw new Error('a typo')")

  beforeEach(async () => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-reload-'))
    logged = []
    const outward = { call: () => assert.fail(), members: () => [], log: (line: string) => void logged.push(line) }
    const places = { data: join(directory, 'data'), work: join(directory, 'work') }
    running = new RunningClass({ built: build('first'), ...places, inspector: undefined, outward })
    await running.process
  })
  afterEach(async () => {
    await running.close()
    rmSync(directory, { recursive: true })
  })

  it('a call that arrives during the reload is served by the previous code', async () => {
    const reloaded = assert.rejects(running.reload(broken()), /a typo/)
    assert.equal(await call(), 'first')
    await reloaded
  })

  it('if the previous code no longer starts, both errors are reported, and a later reload recovers', async () => {
    build('first', "throw new Error('a changed state')")
    await assert.rejects(running.reload(broken()), /a typo/)
    assert.ok(logged.some((line) => line.includes('a changed state')))
    await assert.rejects(call(), { name: 'Unavailable' })
    await running.reload(build('fixed'))
    assert.equal(await call(), 'fixed')
  })
})
