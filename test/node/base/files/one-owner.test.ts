/** `node/base/files` is the only code that copies, replaces or removes state on disk (docs/internals/architecture.md). */
import assert from 'node:assert/strict'
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../../../..')

/** The functions of Node that copy, replace or remove files. A default import includes all of them. */
const RESERVED = /^(cp|copyFile|rename|rm|rmdir|unlink|link|truncate)(Sync)?$|^default$/

/** Files that use such functions on something other than state, each with the reason. */
const EXCEPTIONS: Record<string, string> = {
  'node/platform/servers/root-agent/apt.ts':
    'It keeps downloaded packages, and may import nothing from outside its folder (X31).',
  'node/platform/servers/root-agent/directories.ts':
    'It installs the code of a server, and may import nothing from outside its folder (X31).',
  'node/platform/servers/root-agent/systemd.ts':
    'It writes a drop-in, and may import nothing from outside its folder (X31).',
  'node/peer/bundles/bundles.ts': 'It manages verified code, and may load nothing that blocks the event loop.',
  'node/peer/bundles/worker.ts': 'It shares pieces of code between bundles by hard links.',
  'node/platform/rehearsal/daemon/isolation.ts': 'It copies the files of the host that a rehearsed version needs.',
  'node/platform/hosts/host-archive.ts': 'It copies the files of this program into an archive.',
  'node/library/program/installation.ts': 'It installs the code of a program from its archive.',
  'node/library/program/process.ts': 'It copies the code of a program to a temporary directory.',
  'node/authoring/check/chain-child.ts': 'It replaces the functions that the permission model forbids.',
  'node/authoring/check/file-crash-points.ts': 'It intercepts the functions for the code under check.',
  'node/authoring/scaffold/packed-sources.ts': "It copies an author's sources out of a bundle.",
  'node/authoring/scaffold/service-copy.ts': "It copies an author's sources.",
  'node/cli/authoring/init-again.ts': "It copies an author's sources.",
  'node/cli/authoring/previous-sources.ts': "It copies an author's sources."
}

/** Returns the names that a source text imports from `node:fs`. Templates of generated code count too, because peers run that code. */
function importedNames(text: string): string[] {
  const imports = text.matchAll(/\bimport (?!type )([^'`]*?) from 'node:fs(?:\/promises)?'/g)
  return [...imports].flatMap(([, clause]) => {
    const names = [...(/\{(.*)\}/s.exec(clause!)?.[1] ?? '').matchAll(/(\w+)(?: as \w+)?/g)].map(([, name]) => name!)
    return clause!.startsWith('{') ? names : ['default', ...names]
  })
}

describe('the owner of state on disk', () => {
  it('finds the functions in each form of import', () => {
    const text = "import fs, { rm as remove } from 'node:fs'\nconst code = `import {\n cp } from 'node:fs/promises'`"
    assert.deepEqual(importedNames(text), ['default', 'rm', 'cp'])
  })

  it('no other folder imports a function that copies, replaces or removes files', () => {
    const files = globSync('node/**/*.ts', { cwd: ROOT }).filter((file) => !file.startsWith('node/base/files/'))
    const users = files.filter((file) =>
      importedNames(readFileSync(join(ROOT, file), 'utf8')).some((name) => RESERVED.test(name))
    )
    assert.deepEqual(users.sort(), Object.keys(EXCEPTIONS).sort())
  })
})
