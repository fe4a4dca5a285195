/** Reads package.json, and finds out which programs its packages provide. */
import { basename } from 'node:path'
import { z } from 'zod'
import type { Project } from './project.ts'

const text = z.string().optional().catch(undefined)
/** npm skips the entries that are not strings, and people use those as comments. */
const strings = z
  .record(z.string(), z.unknown())
  .catch({})
  .transform(
    (all) => new Map(Object.entries(all).filter((entry): entry is [string, string] => typeof entry[1] === 'string'))
  )

const manifestSchema = z.object({
  name: text,
  main: text,
  packageManager: text,
  scripts: strings,
  dependencies: strings,
  optionalDependencies: strings,
  devDependencies: strings
})
const installedSchema = z.object({ bin: z.union([z.string(), z.record(z.string(), z.string())]).default({}) })
const versionSchema = z.object({ version: z.string() })
const lockSchema = z.object({ packages: z.record(z.string(), z.unknown()) })

export class NodePackage {
  readonly project: Project
  readonly manifest: z.infer<typeof manifestSchema>
  /** The packages that production needs. */
  readonly packages: string[]
  /** The packages that are only for development. */
  readonly tools: string[]
  /** The package of each program. If a package is neither installed nor locked, it is taken to have a program of its own name. */
  readonly programs = new Map<string, string>()
  /** The major version of each package, where the project shows it. */
  readonly majors = new Map<string, number>()

  static find(project: Project): NodePackage | undefined {
    const json = project.readJson('package.json')
    if (json === undefined) return undefined
    const { data } = manifestSchema.safeParse(json)
    if (data === undefined) project.noteUnread('package.json', 'it is not a JSON object')
    return data && new NodePackage(project, data)
  }

  private constructor(project: Project, manifest: z.infer<typeof manifestSchema>) {
    this.project = project
    this.manifest = manifest
    this.packages = [...manifest.dependencies.keys(), ...manifest.optionalDependencies.keys()]
    this.tools = [...manifest.devDependencies.keys()].filter((name) => !this.packages.includes(name))
    const locked = lockSchema.safeParse(project.readJson('package-lock.json')).data?.packages ?? {}
    for (const name of [...this.tools, ...this.packages]) {
      const entry = locked[`node_modules/${name}`] ?? project.readJson(`node_modules/${name}/package.json`)
      const range = manifest.dependencies.get(name) ?? manifest.devDependencies.get(name) ?? ''
      const [, major] = /^[\^~=v ]*(\d+)/.exec(versionSchema.safeParse(entry).data?.version ?? range) ?? []
      if (major !== undefined) this.majors.set(name, Number(major))
      const bin = installedSchema.safeParse(entry).data?.bin ?? (name.startsWith('@') ? {} : name)
      for (const program of typeof bin === 'string' ? [basename(name)] : Object.keys(bin))
        this.programs.set(program, name)
    }
    // The peers provide Node.js.
    this.programs.delete('node')
  }

  has(name: string): boolean {
    return this.packages.includes(name) || this.tools.includes(name)
  }

  script(name: string): string | undefined {
    return this.manifest.scripts.get(name)?.trim() || undefined
  }
}
