/** Generates docs/api.md, the reference of the public API, from the sources and their comments. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { type Declaration, Declarations } from './declarations.ts'
import { code } from './markdown.ts'

const ROOT = resolve(import.meta.dirname, '../../..')

const INTRODUCTION = `# API

<!-- Written by "node scripts/reference.ts" from the sources and their comments; change it there. -->

All entry points of the package, with every function, class and type. Programs can import what is marked \`export\`; the rest are types that these use.
The [tutorial](tutorial.md) shows the first two entry points at work.
`

/** The purpose of each entry point in package.json. */
const PURPOSES: Readonly<Record<string, string>> = {
  '.': 'For authors of upgrades: objects, simulation objects (SOs), transform functions (TFs), schedules.',
  './spec': 'Specifications, against which `upstart check` tests the code of an upgrade.',
  './http': 'The base class of simulation objects for services that answer HTTP ([how](programs.md)).',
  './replicated': 'The base class of objects whose state a group keeps ([how](group-state.md)).',
  './forms': 'How the state of a class differs from that of the version before ([how](classes.md#forms)).',
  './files': 'The copier of peers, for migrations of objects that store files.',
  './voting': 'The parts of `Replicated`, for a class that stores its rows itself, as `examples/kv` does.',
  './testing': 'Objects and upgrades in memory, for tests with any test runner.',
  './node': 'For programs that run a peer inside them, or that call a fleet without being a peer of it.'
}

/** The sections of the large entry points. Each source path prefix maps to a title, and the longest matching prefix wins. */
const SECTIONS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  '.': {
    'src/versions/': 'Objects, simulation objects, transform functions',
    'src/upgrade/': 'Upgrade definitions',
    'src/upgrade/manifest': 'Manifest',
    'src/schedule/': 'Schedules',
    'src/errors': 'Errors'
  },
  './node': {
    'node/index': 'Peer',
    'node/config/': 'Peer',
    'node/daemon/': 'Peer',
    'node/operator/pending-submissions': 'Peer',
    'node/': 'Client',
    'node/operator/': 'Status',
    'node/config/setting-problems': 'Status',
    'node/network/dial-failure': 'Status',
    'node/network/relay-server': 'Status',
    'src/overlay/': 'Status',
    'node/operator/history': 'History',
    'src/overlay/gossip/peer-history': 'History',
    'src/': 'Roots, tickets, upgrades, statements'
  }
}

/** Returns the title of a declaration's section, or an empty string if the entry point has no sections. */
function sectionOf({ module }: Declaration, sections: Readonly<Record<string, string>>): string {
  const [place] = Object.keys(sections)
    .filter((one) => module.startsWith(one))
    .sort((a, b) => b.length - a.length)
  return sections[place ?? ''] ?? ''
}

const SEPARATOR = '\n\n/// next block\n\n'

/** Formats the blocks like the sources, which also verifies that each block is syntactically valid. */
function formatted(blocks: readonly string[]): string[] {
  const biome = join(ROOT, 'node_modules/.bin/biome')
  const input = blocks.join(SEPARATOR)
  const output = execFileSync(biome, ['format', '--stdin-file-path=api.d.ts'], { cwd: ROOT, input, encoding: 'utf8' })
  return output.split(SEPARATOR).map((block) => filled(withoutRules(block.trim())))
}

/** Removes references to rules of the specification, which are useful only to readers of the code. */
export const withoutRules = (block: string): string =>
  block.replaceAll(/ \((?:SPEC )?[A-Z]\d+(?:(?:, | to | and )[A-Z]?\d+)*\)/g, '').replaceAll(/(\* )[A-Z]\d+: /g, '$1')

/** Reflows long unions of string literals. The formatter puts each member on its own line, which would fill pages. */
const filled = (block: string): string =>
  block.replaceAll(/(?<!\*\/\n)(?:^ +\| '[^'\n]*'\n){3,}(?: +\| '[^'\n]*'$)?/gm, (members) => {
    const indent = /^ */.exec(members)![0]
    const lines = ['']
    for (const member of members.match(/\| '[^']*'/g)!) {
      if (`${indent}${lines.at(-1)} ${member}`.length > 120) lines.push('')
      lines.push(`${lines.pop()} ${member}`.trim())
    }
    return lines.map((line) => indent + line).join('\n') + (members.endsWith('\n') ? '\n' : '')
  })

/** Joins the declarations in source order. */
function blockOf(declarations: readonly Declaration[]): string {
  const modules = [...new Set(declarations.map(({ module }) => module))]
  return declarations
    .toSorted((a, b) => modules.indexOf(a.module) - modules.indexOf(b.module) || a.position - b.position)
    .map(({ text }) => text)
    .join('\n\n')
}

/** Maps each entry point to its module. */
export function entryPoints(): Record<string, string> {
  const { exports } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8')) as {
    exports: Record<string, { types: string }>
  }
  const modules = Object.entries(exports).map(([entry, { types }]) => [
    entry,
    types.replace(/^\.\/dist\/|\.d\.ts$/g, '')
  ])
  return Object.fromEntries(modules)
}

/** Opens the project's sources. The caller must close the result. */
export const openSources = (): Declarations => new Declarations(ROOT, join(ROOT, 'tsconfig.build.json'))

export function apiPage(sources: Declarations): string {
  const entries = entryPoints()
  const chapters: string[] = [INTRODUCTION]
  const blocks: string[] = []
  for (const [at, { exported, declarations }] of sources.of(Object.values(entries)).entries()) {
    const entry = Object.keys(entries)[at]!
    const purpose = PURPOSES[entry]
    if (purpose === undefined) throw new Error(`scripts/src/docs/api.ts says nothing of ${entry}`)
    const here = new Set(declarations.map(({ name }) => name))
    const others = exported.filter((name) => !here.has(name)).map(code)
    const also = others.length === 0 ? '' : ` Also exports ${others.join(', ')}, which stand above.`
    chapters.push(`## upstart-peer${entry.slice(1)}\n\n${purpose}${also}\n`)
    const sections = Map.groupBy(declarations, (one) => sectionOf(one, SECTIONS[entry] ?? {}))
    for (const title of new Set(['', ...Object.values(SECTIONS[entry] ?? {})])) {
      const section = sections.get(title)
      if (section === undefined) continue
      chapters.push(`${title === '' ? '' : `### ${title}\n\n`}\`\`\`ts\n⟨${blocks.length}⟩\n\`\`\`\n`)
      blocks.push(blockOf(section))
    }
  }
  const texts = formatted(blocks)
  return chapters.join('\n').replaceAll(/⟨(\d+)⟩/g, (_, at: string) => texts[Number(at)]!)
}
