/** Compares the Node.js that a project asks for with the one that will run it. */
// @ts-expect-error The package has no type declarations.
import { intersects, validRange } from 'semver'
import { z } from 'zod'
import type { Project } from './project.ts'

/** A setting of another shape pins nothing, and must not hide the others. */
const lenient = <Schema extends z.ZodType>(schema: Schema) => schema.optional().catch(undefined)
/** If a setting is a list, only its first entry is used. */
const firstOf = <Schema extends z.ZodType>(schema: Schema) =>
  z.preprocess((given) => (Array.isArray(given) ? given[0] : given), schema)

const withNode = z.object({ node: z.string() })
const runtime = z.object({ name: z.string(), version: z.string().optional() })
const packageSchema = z.object({
  engines: lenient(withNode),
  volta: lenient(withNode),
  devEngines: lenient(z.object({ runtime: z.union([z.array(runtime), runtime]) }))
})
const miseTool = lenient(
  firstOf(z.union([z.string(), z.object({ version: z.string() }).transform((one) => one.version)]))
)
const miseSchema = z.object({ tools: z.object({ node: miseTool, nodejs: miseTool }) })

const PIN_FILES = ['.nvmrc', '.node-version']
const MISE_FILES = [
  'mise.toml',
  '.mise.toml',
  'mise/config.toml',
  '.mise/config.toml',
  '.config/mise.toml',
  '.config/mise/config.toml'
]
/** The code names of the LTS releases go through the alphabet, from Argon (4) in steps of two up to 26. */
const LTS_LETTERS = 'abcdefghijkl'
const toMajor = (letter: string): number => 4 + 2 * LTS_LETTERS.indexOf(letter)

interface Pin {
  source: string
  range: string
}

/** Reads the major version from a version manager's setting. An alias such as `lts/*` pins nothing. */
function pinMajor(source: string, setting = ''): Pin[] {
  const [, major, letter] = /^\s*(?:(?:v|prefix:)?(\d+)|lts[/-]([a-l]))/.exec(setting.toLowerCase()) ?? []
  const range = letter === undefined ? major : String(toMajor(letter))
  return range === undefined ? [] : [{ source, range }]
}

function readPackagePins(project: Project): Pin[] {
  const { engines, volta, devEngines } = packageSchema.safeParse(project.readJson('package.json')).data ?? {}
  const runtimes = [devEngines?.runtime ?? []].flat().filter(({ name }) => name === 'node')
  const ranges = { engines: engines?.node, devEngines: runtimes.map(({ version = '*' }) => version).join(' || ') }
  return [
    ...Object.entries(ranges).flatMap(([key, range]) => (range ? [{ source: `"${key}" in package.json`, range }] : [])),
    ...pinMajor('"volta" in package.json', volta?.node)
  ]
}

function readMisePin(project: Project, file: string): Pin[] {
  const tools = miseSchema.safeParse(project.readToml(file)).data?.tools
  return pinMajor(file, tools?.node ?? tools?.nodejs)
}

function listPins(project: Project): Pin[] {
  const pins = [
    ...readPackagePins(project),
    ...PIN_FILES.flatMap((file) => pinMajor(file, project.readCode(file))),
    ...pinMajor('.tool-versions', /^[ \t]*node(?:js)?[ \t]+(\S+)/m.exec(project.readCode('.tool-versions'))?.[1]),
    ...MISE_FILES.flatMap((file) => readMisePin(project, file))
  ]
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
