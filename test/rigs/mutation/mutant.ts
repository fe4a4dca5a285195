/** Plants a deliberate defect in a copy of the sources, and runs code on that copy. */
import { globSync, statSync } from 'node:fs'
import { cp, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '../../..')

export interface Mutant {
  what: string
  /** The file or directory that contains `from` exactly once, relative to the root of the repository. */
  within: string
  from: string
  to: string
}

/** Returns the file that contains `from`, and its mutated contents. @throws Error unless the string occurs exactly once */
export async function locate(
  { what, within, from, to }: Mutant,
  root = ROOT
): Promise<{ path: string; contents: string }> {
  const isFolder = statSync(join(root, within)).isDirectory()
  const files = isFolder ? globSync(`${within}/**/*.ts`, { cwd: root }) : [within]
  let count = 0
  let found = { path: '', contents: '' }
  for (const file of files) {
    const path = join(root, file)
    const parts = (await readFile(path, 'utf8')).split(from)
    count += parts.length - 1
    if (parts.length > 1) found = { path, contents: parts.join(to) }
  }
  if (count !== 1) throw new Error(`${within} (${what}): ${from} is there ${count} times, not once`)
  return found
}

/** Copies directories of the repository, plants the defect in the copy, and runs `use` on the copy. */
export async function withMutant<Result>(
  mutant: Mutant,
  folders: readonly string[],
  use: (root: string) => Promise<Result>
): Promise<Result> {
  const root = await mkdtemp(join(tmpdir(), 'upstart-mutant-'))
  try {
    await writeFile(join(root, 'package.json'), '{ "type": "module" }')
    await symlink(join(ROOT, 'node_modules'), join(root, 'node_modules'))
    for (const folder of folders) await cp(join(ROOT, folder), join(root, folder), { recursive: true })
    const { path, contents } = await locate(mutant, root)
    await writeFile(path, contents)
    return await use(root)
  } finally {
    await rm(root, { recursive: true, force: true })
  }
}
