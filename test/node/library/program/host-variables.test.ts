/** Environment variables that a program gets from a file on its host. */
import assert from 'node:assert/strict'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buildModules } from '../../../../node/authoring/pack/modules/build.ts'
import { hostVariables, parseVariables } from '../../../../node/library/program/host-variables.ts'
import { ProcessHost } from '../../../../node/peer/processes/process-host.ts'
import { defineUpgrade } from '../../../../src/index.ts'
import { caller, Place, World } from '../../peer/processes/fixture.ts'

const SOURCE = join(import.meta.dirname, '../../../fixtures/program')

/** Maps a line of an environment file to the value that systemd 252 parses from it. */
const READ: Record<string, string> = {
  'A=plain value  ': 'plain value',
  'B="two words" ': 'two words',
  [`C='single $x "q"'`]: 'single $x "q"',
  [String.raw`D="esc \" \\ \$ \` \n x"`]: 'esc " \\ $ ` \\n x',
  [String.raw`E=un\ esc\\aped`]: String.raw`un esc\aped`,
  'F=cont\\\ninued': 'continued',
  'G="multi\nline"': 'multi\nline',
  '  H=indent': 'indent',
  'I = spaced': 'spaced',
  [`J="a"b'c'`]: `ab'c'`,
  'K=a"b"c': 'a"b"c',
  'L=': '',
  'M=x # y': 'x # y',
  'N="a" "b"': 'ab',
  "O=it's": "it's",
  "P='x'y z": 'xy z'
}

describe('host-specific environment variables', function () {
  this.timeout(60_000)

  it('the file is parsed as systemd parses it', () => {
    const text = ['# comment', '; another', '#X=1', ...Object.keys(READ)].join('\n')
    const expected = Object.entries(READ).map(([line, value]) => [line.trim()[0], value])
    assert.deepEqual(parseVariables(text), Object.fromEntries(expected))
    assert.deepEqual(parseVariables('A=1\r\nB="2"\r\n'), { A: '1', B: '2' })
  })

  it('peers accept a line with "export", as in all releases, although systemd ignores it', () => {
    const text = 'A=1\nexport A=2\nno assignment\nnot-a-name="x\nB=inside"\nC=space\\ \n'
    assert.deepEqual(parseVariables(text, 'systemd'), { A: '1', C: 'space ' })
    assert.deepEqual(parseVariables(text), { A: '2', C: 'space ' })
  })

  it('peers skip a byte order mark, whereas systemd drops the first variable', () => {
    assert.deepEqual(parseVariables('\u{feff}A=1\nB=2\n'), { A: '1', B: '2' })
    assert.deepEqual(parseVariables('\u{feff}A=1\nB=2\n', 'systemd'), { B: '2' })
  })

  it('a value that is not valid UTF-8 is never used, and is an error only in a required variable', async () => {
    const place = new Place()
    try {
      const file = join(place.directory, 'service.env')
      await writeFile(file, Buffer.concat([Buffer.from('# Zoë\nOLD=Müller\n', 'latin1'), Buffer.from('CITY=Köln à\n')]))
      assert.deepEqual(hostVariables({ file, names: ['CITY'] }), { CITY: 'Köln à' })
      assert.throws(() => hostVariables({ file, names: ['OLD'] }), /value of OLD in .* is not valid UTF-8/)
    } finally {
      place.remove()
    }
  })

  it('a program receives the variables, and fails to start with a clear error if they are missing', async () => {
    const place = new Place()
    const file = join(place.directory, 'till.env')
    const host = new ProcessHost({
      directory: join(place.directory, 'host'),
      codeDirectories: [join(place.directory, 'bundle')],
      allowed: [file]
    })
    try {
      const object: any = { command: ['node', './server.ts'], methods: { environment: 'observer' } }
      object.environment = { file, names: ['PASSWORD'] }
      const { classes, programs } = defineUpgrade({ version: 1, description: '', classes: { Till: { object } } })
      const bundle = join(place.directory, 'bundle')
      await mkdir(bundle)
      for (const [path, bytes] of await buildModules(SOURCE, [classes[0]!.object], 'copied', programs))
        await writeFile(join(bundle, path), bytes)
      const link = {
        ...{ version: 1, className: 'Till', role: 'current' as const, module: join(bundle, classes[0]!.object) },
        interface: { methods: { environment: { kind: 'observer' as const } }, calls: {} },
        intercepts: []
      }
      const start = async () => {
        const process = await host.warm({ ...place.plan(1, link), needs: { files: [file] } }, new World())
        await process.start().catch(async (error: Error) => {
          await process.kill()
          throw error
        })
        process.serve()
        return process
      }
      await assert.rejects(start(), { name: 'NotStarted', message: /till\.env is missing.* PASSWORD/ })
      await writeFile(file, 'PASSWORT=x\n')
      await assert.rejects(start(), { name: 'NotStarted', message: /till\.env does not set PASSWORD/ })
      await writeFile(file, 'PASSWORD="two words"\nUPSTART_STATE=/elsewhere\n')
      const environment = await caller(await start())(1, 'environment')
      assert.equal(environment.PASSWORD, 'two words')
      assert.notEqual(environment.UPSTART_STATE, '/elsewhere')
    } finally {
      await host.close()
      await rm(place.directory, { recursive: true })
    }
  })
})
