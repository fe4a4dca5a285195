/** Copies a package from the lock file into a service's directory, in the layout that npm would create. */
import { existsSync } from 'node:fs'
import { cp, mkdir, readdir, readFile, symlink } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'

const PACKAGES = resolve(import.meta.dirname, '../../node_modules')

/** @param installed the name under which the package is installed here @param name the name that it gets in the service's directory */
export async function installPackage(installed: string, name: string, directory: string): Promise<void> {
  const target = join(directory, 'node_modules')
  const done = new Set<string>()
  /** Copies a package with its nested packages, and with the hoisted packages that they depend on. */
  const install = async (from: string, to: string): Promise<void> => {
    if (done.has(from)) return
    done.add(from)
    await cp(from, to, { recursive: true })
    for (const one of [from, ...(await packagesIn(join(from, 'node_modules')))]) {
      const { dependencies = {} } = JSON.parse(await readFile(join(one, 'package.json'), 'utf8'))
      for (const needed of Object.keys(dependencies)) {
        const found = packageFor(one, needed)
        if (found === join(PACKAGES, needed)) await install(found, join(target, needed))
      }
    }
  }
  await install(join(PACKAGES, installed), join(target, name))
  const { bin } = JSON.parse(await readFile(join(target, name, 'package.json'), 'utf8'))
  await mkdir(join(target, '.bin'), { recursive: true })
  for (const [command, file] of Object.entries(typeof bin === 'string' ? { [name]: bin } : (bin as object)))
    await symlink(join('..', name, file), join(target, '.bin', command))
}

async function packagesIn(directory: string): Promise<string[]> {
  if (!existsSync(directory)) return []
  const names = (await readdir(directory)).filter((name) => !name.startsWith('.'))
  const found = names.map(async (name) => {
    const path = join(directory, name)
    return name.startsWith('@') ? await packagesIn(path) : [path, ...(await packagesIn(join(path, 'node_modules')))]
  })
  return (await Promise.all(found)).flat()
}

/** Resolves a package as Node does. */
function packageFor(from: string, name: string): string {
  for (let at = from; ; at = dirname(at)) {
    const found = join(at, 'node_modules', name)
    if (existsSync(found) || at === dirname(at)) return found
  }
}
