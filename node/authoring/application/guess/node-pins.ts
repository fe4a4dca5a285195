/** Compares the Node.js that a project asks for with the one that will run it. */
// @ts-expect-error The package has no type declarations.
import { intersects, validRange } from 'semver'
import { z } from 'zod'
import type { Project } from './project.ts'

const enginesSchema = z.object({ engines: z.object({ node: z.string() }) })
const PIN_FILES = ['.nvmrc', '.node-version']
/** The code names of the LTS releases go through the alphabet, from Argon (4) in steps of two up to 26. */
const LTS_LETTERS = 'abcdefghijkl'
const toMajor = (letter: string): number => 4 + 2 * LTS_LETTERS.indexOf(letter)

interface Pin {
  source: string
  range: string
}

/** Only the major version of such a file counts. An alias such as `lts/*` names no certain version. */
function readPinFile(project: Project, source: string): Pin[] {
  const [, major, letter] = /^\s*(?:v?(\d+)|lts\/([a-l]))/.exec(project.readCode(source).toLowerCase()) ?? []
  const range = letter === undefined ? major : String(toMajor(letter))
  return range === undefined ? [] : [{ source, range }]
}

function listPins(project: Project): Pin[] {
  const range = enginesSchema.safeParse(project.readJson('package.json')).data?.engines.node
  const ofPackage = range === undefined ? [] : [{ source: '"engines" in package.json', range }]
  const pins = [...ofPackage, ...PIN_FILES.flatMap((file) => readPinFile(project, file))]
  return pins.filter((pin) => validRange(pin.range) !== null)
}

/**
 * Returns a warning if the project excludes one of the versions.
 * @param versions whole versions, or major versions alone
 */
export function checkNodePins(project: Project, versions: readonly string[]): string[] {
  const pins = listPins(project)
  for (const version of versions) {
    const excluding = pins.filter(({ range }) => !intersects(range, version))
    if (excluding.length === 0) continue
    const wishes = excluding.map(({ source, range }) => `${source} asks for ${range}`).join(', and ')
    const isAllowed = (one: number): boolean => pins.every(({ range }) => intersects(range, String(one)))
    const major = [...LTS_LETTERS].map(toMajor).findLast(isAllowed) ?? 'MAJOR'
    return [
      `the service gets Node.js ${version}, but ${wishes}. Choose another with a line like "node: { version: ${major}, path: /usr/local/node-${major}/bin/node }" (docs/reference/service-file.md#nodejs)`
    ]
  }
  return []
}
