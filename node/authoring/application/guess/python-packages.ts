/**
 * Reads which packages a Python project asks for in production. A lock file is no list of those, since it also names the packages for
 * development, and the extras that each package merely offers.
 */
import { dirname, join } from 'node:path'
import { z } from 'zod'
import type { Project } from './project.ts'

export interface PythonPackage {
  extras: string[]
  /** This is undefined if the project takes whichever version is the newest. */
  major: number | undefined
  /** The lowest major version that the project accepts, if it names one. */
  least?: number
  /** Whether only the lock file has the package, so that production may not install it. */
  isIndirect?: boolean
}

/** The names are normalized, as in `flask-sqlalchemy`. */
export type PythonPackages = ReadonlyMap<string, PythonPackage>
type Requirement = [name: string, PythonPackage]

const REQUIREMENT = /^\s*([a-z\d][\w.-]*)\s*(?:\[([^\]]*)\])?([^;#]*)/i
const INCLUSION = /^\s*(?:-r|--requirement)[ =]*(\S+)/

const detailsSchema = z.object({
  version: z.string().catch(''),
  extras: z.array(z.string()).catch([]),
  optional: z.boolean().catch(false)
})
const toDetails = (value: unknown): unknown => {
  if (Array.isArray(value)) return value[0]
  return typeof value === 'string' ? { version: value } : value
}
const tableSchema = z.record(z.string(), z.preprocess(toDetails, detailsSchema))
const standardSchema = z.object({ project: z.object({ dependencies: z.array(z.string()) }) })
const poetrySchema = z.object({ tool: z.object({ poetry: z.object({ dependencies: tableSchema }) }) })
const pipenvSchema = z.object({ default: tableSchema })
const lockSchema = z.object({ package: z.array(z.object({ name: z.string(), version: z.string().catch('') })) })

const normalize = (name: string): string => name.toLowerCase().replaceAll(/[-_.]+/g, '-')

/** Returns the highest major version that a constraint allows. */
function readMajor(constraint: string): number | undefined {
  const [, below] = /<\s*(\d+)(\.0)*(?![\d.])/.exec(constraint) ?? []
  if (below !== undefined) return Number(below) - 1
  const [, major] = /(?:^|==|~=?|\^|<=?)\s*(\d+)/.exec(constraint) ?? []
  return major === undefined ? undefined : Number(major)
}

function parseRequirement(line: string): Requirement[] {
  const [, name, extras = '', constraint = ''] = REQUIREMENT.exec(line) ?? []
  if (name === undefined) return []
  const [, least = 0] = />=?\s*(\d+)/.exec(constraint) ?? []
  const names = (extras.match(/[\w.-]+/g) ?? []).map(normalize)
  return [[normalize(name), { extras: names, major: readMajor(constraint), least: Number(least) }]]
}

const fromTable = (table: z.infer<typeof tableSchema> = {}): Requirement[] =>
  Object.entries(table)
    .filter(([, { optional }]) => !optional)
    .map(([name, { extras, version }]) => [normalize(name), { extras, major: readMajor(version) }])

/** Returns the lines of a file of requirements, with those of the files that it includes. */
export function readRequirementLines(project: Project, file: string, seen = new Set<string>()): string[] {
  if (seen.has(file)) return []
  seen.add(file)
  return project
    .readCode(file)
    .split('\n')
    .flatMap((line) => {
      const [, included] = INCLUSION.exec(line) ?? []
      return included === undefined ? line : readRequirementLines(project, join(dirname(file), included), seen)
    })
}

function readProjectFile(project: Project): Requirement[] {
  const settings = project.readToml('pyproject.toml')
  const standard = standardSchema.safeParse(settings).data?.project.dependencies
  return (
    standard?.flatMap(parseRequirement) ?? fromTable(poetrySchema.safeParse(settings).data?.tool.poetry.dependencies)
  )
}

/** @param source the file from which the build installs */
export function readPythonPackages(project: Project, source: string | undefined): PythonPackages {
  if (source === undefined) return new Map()
  if (source.endsWith('.txt')) return new Map(readRequirementLines(project, source).flatMap(parseRequirement))
  if (source === 'Pipfile.lock')
    return new Map(fromTable(pipenvSchema.safeParse(project.readJson(source)).data?.default))
  const packages = new Map(readProjectFile(project))
  for (const { name, version } of lockSchema.safeParse(project.readToml(source)).data?.package ?? []) {
    const wanted = packages.get(normalize(name)) ?? { extras: [], isIndirect: true }
    packages.set(normalize(name), { ...wanted, major: readMajor(version) })
  }
  return packages
}
