/** Checks that the commands which the manual shows without output exist, with all their options. It also runs the key rotation. */
import assert from 'node:assert/strict'
import { existsSync, globSync, readFileSync } from 'node:fs'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { commandsOf } from '../../node/cli/command.ts'
import { programOf } from '../../node/cli/command-line.ts'
import { usage } from '../../node/peer/config/configuration-loader.ts'
import { simulate } from '../../sim/cli/command-line.ts'
import { openTrust } from '../../src/trust/trust.ts'
import { ADDRESS, FakeFleet } from '../node/cli/fake-fleet.ts'
import { inProcess } from '../node/cli/in-process.ts'
import { indentedUnder, readPage } from './pages.ts'

const ROOT = resolve(import.meta.dirname, '../..')

/** Returns the commands in code blocks or after `$ `, without the rest of their lines. */
function shownOn(page: string): string[] {
  const text = readFileSync(join(ROOT, page), 'utf8').replaceAll(/ *\\\n */g, ' ')
  const lines = [...text.matchAll(/^(?: {4}|\$ )((?:upstart|upstart-peer|node|scripts\/\S+) .+)$/gm)]
  return lines.map(([, line]) => line!.replace(/ +# .*$/, '').replace(/ [>|&].*$/, ''))
}

/** Returns the commands that are mentioned within sentences. */
const namedOn = (page: string): string[] =>
  [...readFileSync(join(ROOT, page), 'utf8').matchAll(/`(upstart [a-z][^`]+)`/g)]
    .map(([, line]) => line!)
    .filter((line) => !line.startsWith('upstart help'))

describe('commands in the manual', () => {
  const commands = commandsOf(programOf())
  const everywhere = programOf().options

  async function optionsOf(line: string): Promise<string[]> {
    if (line.startsWith('upstart-peer ')) return usage().match(/--[a-z][\w-]*/g)!
    if (line.startsWith('upstart sim')) {
      let help = ''
      const out = (text: string) => {
        help += text
      }
      await simulate(['--help'], { out, error: out, screen: process.stderr, environment: {} })
      return help.match(/--[a-z][\w-]*/g)!
    }
    const words = line.split(' ')
    const command =
      commands.get(`${words[1]} ${words[2]}`) ??
      commands.get(words[1]!) ??
      [...commands.values()].find((one) => one.aliases().includes(words[1]!))
    assert(command !== undefined, line)
    return [...command.options, ...everywhere].flatMap(({ long, short }) => [long ?? '', short ?? '']).concat('--help')
  }

  it('all commands, options and scripts exist', async () => {
    const pages = globSync(['README.md', 'docs/**/*.md'], { cwd: ROOT })
    const shown = pages.flatMap((page) => [...shownOn(page), ...namedOn(page)].map((line) => ({ page, line })))
    assert(shown.length > 100)
    for (const { page, line } of shown) {
      const [first, second] = line.split(' ')
      // This command runs Node itself, and not one of the project's scripts.
      if (first === 'node' && second!.startsWith('--')) continue
      if (!first!.startsWith('upstart')) {
        // A page may work in a folder below the root. The test that follows that page checks how deep it is.
        const script = (first === 'node' ? second! : first!).replace(/^(\.\.\/)+/, '')
        assert(existsSync(join(ROOT, script)), `${page}: ${line}`)
        continue
      }
      const known = await optionsOf(line)
      // Anything after "--" belongs to another program.
      const own = line.replaceAll(/'[^']*'/g, '').split(' -- ')[0]!
      for (const [, flag] of own.matchAll(/ (--?[a-z][\w-]*)/g))
        assert(known.includes(flag!), `${page}: ${line}: ${flag}`)
    }
  })

  it('C19: the commands for key rotation work', async () => {
    const directory = await mkdtemp(join(tmpdir(), 'upstart-keys-'))
    const fleet = new FakeFleet()
    const upstart = async (line: string): Promise<void> => {
      const { code, out, error } = await inProcess(directory, line.split(' ').slice(1), 'upstart', fleet.connect)
      assert.equal(code, 0, `${line}\n${out}${error}`)
    }
    try {
      for (const name of ['anna', 'ben', 'old', 'new']) await upstart(`upstart keygen ${name}`)
      await upstart('upstart root new --open --root 2:anna.pub,ben.pub --operator old.pub --sign anna --sign ben')
      fleet.trust = openTrust(new Uint8Array(await readFile(join(directory, 'root.json'))))
      const lines = indentedUnder(readPage('docs/tasks/keys.md'), 'Replace keys')
      assert.equal(lines.length, 4)
      // These variables stand in for the context file.
      Object.assign(process.env, { UPSTART_ROOT: 'root.json', UPSTART_PEER: ADDRESS })
      for (const line of [...lines, 'upstart root show --out roots.json']) await upstart(line)
      assert.equal(fleet.trust.root.version, 2)
    } finally {
      for (const name of ['UPSTART_ROOT', 'UPSTART_PEER']) delete process.env[name]
      await rm(directory, { recursive: true })
    }
  })
})
