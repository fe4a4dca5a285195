/** Type errors in the sources of an upgrade (SPEC U22), found by the compiler of the author's own project. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { withProcesses, withTemporaryDirectory } from '../../files/temporary-directories.ts'
import { ENTRY_FILES, PACKAGE } from './own-package.ts'

export interface TypeReport {
  /** Like `v2/seats.ts:12: Property 'hold' does not exist`. */
  errors: string[]
  /** Why types were not checked; undefined if they were. */
  unchecked: string | undefined
}

/** A first check of a large project takes seconds. */
const TIMEOUT_MS = 120_000

/** Those of docs/classes.md, "Types in an editor", for a project without a tsconfig.json. */
const OPTIONS = {
  target: 'esnext',
  module: 'nodenext',
  strict: true,
  allowImportingTsExtensions: true,
  skipLibCheck: true
}

/** The directory and those above it. */
function above(directory: string): string[] {
  const parent = dirname(directory)
  return parent === directory ? [directory] : [directory, ...above(parent)]
}

function compilerOf(directory: string): string | undefined {
  try {
    const manifest = createRequire(join(directory, 'module.js')).resolve('typescript/package.json')
    const path = join(dirname(manifest), 'bin/tsc')
    return existsSync(path) ? path : undefined
  } catch {
    // It is not installed.
    return undefined
  }
}

/** Checks the given modules alone, with the options of the project. */
function configurationFor(directory: string, modules: readonly string[]): object {
  const directories = above(directory)
  const found = directories.map((one) => join(one, 'tsconfig.json')).find((one) => existsSync(one))
  const typeRoots = directories.map((one) => join(one, 'node_modules/@types')).filter((one) => existsSync(one))
  const text = found === undefined ? '' : readFileSync(found, 'utf8')
  const isInstalled = directories.some((one) => existsSync(join(one, 'node_modules/upstart-peer/package.json')))
  const types = typeRoots.some((one) => existsSync(join(one, 'node'))) ? { types: ['node'] } : {}
  return {
    ...(found === undefined ? {} : { extends: found }),
    compilerOptions: {
      ...(found === undefined ? { ...OPTIONS, ...types } : {}),
      ...(text.includes('"typeRoots"') ? {} : { typeRoots }),
      ...(isInstalled || text.includes('"paths"')
        ? {}
        : { paths: Object.fromEntries([...ENTRY_FILES].map(([name, file]) => [name, [file]])) }),
      // Without it the compiler takes the directory of this file for the root if the project has an "outDir".
      rootDir: directories.at(-1),
      noEmit: true,
      incremental: false,
      composite: false,
      tsBuildInfoFile: null
    },
    files: modules.map((one) => resolve(directory, one)),
    include: []
  }
}

/** Options of the author do not fit the sources of others. */
const isForeign = (path: string): boolean =>
  path.includes('/node_modules/') || ['src', 'node'].some((own) => path.startsWith(join(PACKAGE, own, '/')))

const ERROR = /^(.+)\((\d+),\d+\): error TS\d+: (.*)$/

/**
 * @param directory of `upgrade.ts`
 * @param modules relative to it
 */
export async function typeErrors(directory: string, modules: readonly string[]): Promise<TypeReport> {
  const typed = modules.filter((one) => /\.[cm]?ts$/.test(one))
  if (typed.length === 0) return { errors: [], unchecked: undefined }
  const compiler = compilerOf(directory)
  if (compiler === undefined)
    return { errors: [], unchecked: 'the project has no typescript; add it with "npm install --save-dev typescript"' }
  return await withTemporaryDirectory(join(tmpdir(), 'upstart-types-'), async (work) => {
    const configuration = join(work, 'tsconfig.json')
    await writeFile(configuration, JSON.stringify(configurationFor(directory, typed)))
    const args = [compiler, '--project', configuration, '--pretty', 'false']
    const child = spawn(process.execPath, args, { cwd: directory, stdio: ['ignore', 'pipe', 'pipe'] })
    const said: string[] = []
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', (text) => said.push(text))
    const timer = setTimeout(() => child.kill('SIGKILL'), TIMEOUT_MS)
    const [code, signal] = await withProcesses(
      () => child.kill('SIGKILL'),
      () => once(child, 'close').finally(() => clearTimeout(timer))
    )
    const lines = said.join('').split('\n')
    const errors = lines.flatMap((line) => {
      const [, file, at, text] = ERROR.exec(line) ?? []
      if (file === undefined || isForeign(resolve(directory, file))) return []
      return [`${relative('', resolve(directory, file))}:${at}: ${text}`]
    })
    if (lines.some((line) => ERROR.test(line)) || code === 0) return { errors, unchecked: undefined }
    return { errors, unchecked: `typescript ended (${signal ?? code}): ${lines[0]}` }
  })
}
