/** `init` starts the next version from the code that the fleet runs, whatever the sources on this machine have become. */
import assert from 'node:assert/strict'
import { globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Repository } from '../../../harness/repository.ts'
import { inProcess } from '../in-process.ts'

const define = (fields: string): string => `import { defineUpgrade } from 'upstart-peer'
export default defineUpgrade({ version: 1, description: 'one', classes: { Cart: { ${fields} } } })
`

/** The word DEPLOYED marks the code that the fleet runs. */
const KINDS: Record<string, Record<string, string>> = {
  'a class': {
    'upgrade.ts': define("object: './cart.ts'"),
    'cart.ts':
      "export default class Cart { static methods = { get: 'observer' } as const; get() { return 'DEPLOYED' } }"
  },
  'a program with a directory': {
    'upgrade.ts': define("object: { command: ['sh', 'run.sh'], directory: './service', listen: 'port', http: true }"),
    'service/run.sh': 'echo DEPLOYED'
  },
  'a program in TypeScript': {
    'upgrade.ts': define("object: { command: ['node', './web.ts'], http: true }"),
    'web.ts': "console.log('DEPLOYED' as string)"
  },
  'the recipe of a server': {
    'upgrade.ts': define("server: { directory: './service', command: ['sh', 'run.sh', 'DEPLOYED'], ready: ['true'] }"),
    'service/run.sh': 'sleep 1'
  }
}

describe('init, after the sources of the running version', function () {
  this.timeout(300_000)
  let directory: string
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'upstart-stale-'))
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  async function upstart(line: string) {
    const { code, out, error } = await inProcess(directory, [...line.split(' '), '--json'], 'upstart')
    assert.equal(code, 0, error + out)
    return JSON.parse(out)
  }
  const readNext = (): string =>
    globSync(join(directory, 'v2/**/*.{ts,js,sh}'))
      .map((path) => readFileSync(path, 'utf8'))
      .join()
  const listStale = ({ notes }: { notes: string[] }) => notes.filter((one) => one.includes('does not match'))

  for (const [kind, sources] of Object.entries(KINDS))
    it(`have changed, takes ${kind} from the upgrade file`, async () => {
      writeFileSync(join(directory, 'package.json'), '{ "type": "module" }')
      const first = new Repository(join(directory, 'v1'))
      first.write(sources)
      await upstart('keygen me')
      await upstart('root new --open --root me.pub --sign me')
      await upstart('pack v1 --root root.json --no-check -o v1.upgrade')
      assert.deepEqual(listStale(await upstart('init --parent v1.upgrade')), [])
      rmSync(join(directory, 'v2'), { recursive: true })

      first.write(
        Object.fromEntries(Object.entries(sources).map(([name, text]) => [name, text.replace('DEPLOYED', 'REFUSED')]))
      )
      assert.equal(listStale(await upstart('init --parent v1.upgrade')).length, 1)
      assert.match(readNext(), /DEPLOYED/)
      assert.doesNotMatch(readNext(), /REFUSED|\.\.\/v1\//)
      await upstart('pack v2 --root root.json --no-check --parent v1.upgrade -o v2.upgrade')
    })
})
