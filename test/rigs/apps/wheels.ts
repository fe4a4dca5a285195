/** Makes wheels from Debian's Python packages, so that a build can run pip without a package index. */
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { removeDirectory } from '../../harness/removal.ts'
import type { Project } from './project.ts'

const LOCATE = `import sys, importlib, importlib.metadata as m
for name in sys.argv[1:]: print(name, m.version(name), importlib.import_module(name).__path__[0])`
const WHEEL = 'Wheel-Version: 1.0\nGenerator: scripts/apps\nRoot-Is-Purelib: true\nTag: py3-none-any\n'

/**
 * Makes pip find the wheels.
 * @param omitted the paths to leave out, which must always be the same for the same names
 * @returns the lines of `requirements.txt`
 */
export async function provideWheels(project: Project, names: readonly string[], omitted?: RegExp): Promise<string[]> {
  const located = (await project.run('python3', '-c', LOCATE, ...names)).trim().split('\n')
  const packages = located.map((line) => line.split(' ') as [name: string, version: string, path: string])
  const versions = packages.map(([, version]) => version).join('-')
  const wheels = await project.cached(`wheels-${versions}`, async (directory) => {
    for (const [name, version, path] of packages) {
      const unpacked = join(directory, name)
      const details = join(unpacked, `${name}-${version}.dist-info`)
      mkdirSync(details, { recursive: true })
      cpSync(path, join(unpacked, name), {
        recursive: true,
        dereference: true,
        filter: (one) => !one.endsWith('__pycache__') && omitted?.test(one) !== true
      })
      writeFileSync(join(details, 'METADATA'), `Metadata-Version: 2.1\nName: ${name}\nVersion: ${version}\n`)
      writeFileSync(join(details, 'WHEEL'), WHEEL)
      await project.run('python3', '-m', 'wheel', 'pack', '--dest-dir', directory, unpacked)
      removeDirectory(unpacked)
    }
  })
  const pip = { PIP_NO_INDEX: '1', PIP_FIND_LINKS: wheels, PIP_DISABLE_PIP_VERSION_CHECK: '1' }
  Object.assign(project.shell.environment, pip)
  return packages.map(([name, version]) => `${name}==${version}\n`)
}
