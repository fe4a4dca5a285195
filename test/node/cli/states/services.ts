/**
 * The services of the table of states. Each stores one note, and its second version changes the format of that note. A fault is
 * switched on by the word FAULTY in the sources, and shows only on the real note, so the author's checks do not find it.
 */
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { RunningPeer } from '../../../../node/index.ts'

/** The part of the second version that fails: its start before the commit, its service after the commit, or a migration. */
export type Fault = 'start' | 'service' | 'migration' | 'reverse'

export interface Service {
  kind: string
  name: string
  directory: string
  /** Whether the sources are those of a service file, which `deploy` numbers and packs. @default false */
  hasServiceFile?: boolean
  first(version: number): Record<string, string>
  /** @param tag the name of the new format, which differs between the branches of a fork */
  second(version: number, first: number, faults: readonly Fault[], tag: string): Record<string, string>
  store(peer: RunningPeer, data: string): Promise<unknown>
  /** Returns the note as the running version understands it. */
  read(peer: RunningPeer, data: string): Promise<unknown>
}

export const NOTE = 'apples from the market'

const SCHEDULE = `schedule: { when: immediately(), constraints: [rolling({ by: 'group', unavailable: 1 }), guard({ failedAbove: 0, unhealthyAbove: 0, worseThanBaseline: true })] }`

const define = (version: number, name: string, fields: string): string =>
  `import { defineUpgrade, guard, immediately, rolling } from 'upstart-peer'
export default defineUpgrade({ version: ${version}, description: 'notes', classes: { ${name}: { ${fields} } } })
`
const asNew = (version: number): string => (version === 1 ? '' : 'new: true, ')
/** A rehearsal would find the other faults before they lead to the state that a test is about. */
const rehearsalOf = (faults: readonly Fault[]): string => (faults.includes('migration') ? 'canaries' : 'none')
const modeOf = (faults: readonly Fault[], fault: Fault): string => (faults.includes(fault) ? 'FAULTY' : 'sound')

const callCart = (peer: RunningPeer, method: string, ...args: string[]) =>
  peer.call({ class: 'Cart', version: peer.status().objects['Cart']!.version, method, args, to: { peer: peer.id } })

export const CLASS: Service = {
  kind: 'a class with a form',
  name: 'Cart',
  directory: 'shop',
  first: (version) => ({
    'upgrade.ts': define(version, 'Cart', `${asNew(version)}object: './cart.ts'`),
    'cart.ts': `export default class Cart {
  static methods = { put: 'mutator', get: 'observer' } as const
  context: any
  constructor(context: any) { this.context = context }
  put(text: string): void { this.context.state.put('note/1', text) }
  get(): string | null { return this.context.state.get('note/1') ?? null }
}
`
  }),
  second: (version, first, faults, tag) => ({
    'upgrade.ts': define(version, 'Cart', `object: './cart.ts', ${SCHEDULE}, rehearse: '${rehearsalOf(faults)}'`),
    'cart.ts': `import { nextForm } from 'upstart-peer/forms'
import Former from '../v${first}/cart.ts'
function check(mode: string, text: any) {
  if (mode !== 'sound' && text === '${NOTE}') throw new Error('no shelves')
  return text
}
export default class Cart extends Former {
  static form = nextForm(Former, { 'note/': {
    from: (text: string) => ({ ${tag}: check('${modeOf(faults, 'migration')}', text) }), to: (note: any) => note.${tag}
  } })
  modes = ['${modeOf(faults, 'start')}', '${modeOf(faults, 'service')}']
  health() { check(this.modes[0]!, this.context.state.get('note/1')?.${tag}) }
  override put(text: string): void { this.context.state.put('note/1', { ${tag}: text }) }
  override get(): string | null { return check(this.modes[1]!, this.context.state.get('note/1')?.${tag} ?? null) }
}
`,
    ...(faults.includes('reverse') && {
      'undo/transform.ts': `export default function back({ old, new: next }: any): void {
  for (const [key, note] of old.state.entries()) {
    if (['FAULTY'][0] !== 'sound' && note.${tag} === '${NOTE}') throw new Error('no way back')
    next.state.put(key, note.${tag})
  }
}
`
    })
  }),
  store: (peer) => callCart(peer, 'put', NOTE),
  read: (peer) => callCart(peer, 'get')
}

/** The note is one line that begins with the name of its format. A migration fails on any format but the one that it expects. */
const migration = (from: string, to: string, mode: string): string =>
  `[ ${mode} = sound ] && grep -q '^${from}:' "$UPSTART_OLD_STATE/note" && sed 's/^${from}:/${to}:/' "$UPSTART_OLD_STATE/note" > "$UPSTART_NEW_STATE/note"\n`

/** Describes a service that keeps its note in a file. It starts only if that file has its own format. */
function withFile(
  name: string,
  fields: string,
  code: (tag: string, faults: readonly Fault[]) => Record<string, string>
) {
  const findNotes = (data: string): string[] => globSync(join(data, 'objects', name, '*/**/note'))
  const rehearsal = (faults: readonly Fault[]) =>
    fields.startsWith('server') ? '' : `rehearse: '${rehearsalOf(faults)}'`
  const migrations = "transform: { command: ['sh', './there.sh'] }, undo: { command: ['sh', './back.sh'] }"
  return {
    name,
    directory: name.toLowerCase(),
    first: (version) => ({ 'upgrade.ts': define(version, name, asNew(version) + fields), ...code('plain', []) }),
    second: (version, _, faults, tag) => ({
      'upgrade.ts': define(version, name, `${fields}, ${migrations}, ${SCHEDULE}, ${rehearsal(faults)}`),
      'there.sh': migration('plain', tag, modeOf(faults, 'migration')),
      'back.sh': migration(tag, 'plain', modeOf(faults, 'reverse')),
      ...code(tag, faults)
    }),
    store: async (_, data) => writeFileSync(findNotes(data)[0]!, `plain:${NOTE}\n`),
    read: async (_, data) =>
      findNotes(data)
        .map((path) => readFileSync(path, 'utf8').trim().split(':')[1])
        .join()
  } satisfies Omit<Service, 'kind'>
}

export const PROGRAM: Service = {
  kind: 'a program',
  ...withFile('Web', "object: { command: ['node', './web.mjs'], http: true, listen: 'port' }", (tag, faults) => ({
    'web.mjs': `import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
const note = process.env.UPSTART_STATE + '/note'
if (!existsSync(note)) writeFileSync(note, '${tag}:')
if (!readFileSync(note, 'utf8').startsWith('${tag}:') || '${modeOf(faults, 'start')}' !== 'sound') process.exit(1)
const statusOf = ({ url }) => (url === '/note' && '${modeOf(faults, 'service')}' !== 'sound' ? 500 : 200)
createServer((request, response) => response.writeHead(statusOf(request)).end()).listen(process.env.PORT, '127.0.0.1')
`
  }))
}

/** Returns the sources of `PROGRAM` as a release. Its tools convert the note from any format, as real ones do. */
function releaseOf(tag: string, faults: readonly Fault[]): Record<string, string> {
  const convert = (to: string, fault: Fault): string =>
    `[ ${modeOf(faults, fault)} = sound ] || exit 1\n[ ! -e note ] || sed -i "s/^[a-z]*:/${to}:/" note\n`
  return {
    'upstart-service.yaml': `name: Web
command: node web.mjs
hosts: each
data: [note]
migrate: sh migrate.sh
revert: sh revert.sh
schedule: immediately
rehearse: ${rehearsalOf(faults)}
`,
    'web.mjs': PROGRAM.second(2, 1, faults, tag)['web.mjs']!,
    format: tag,
    // Without this file, `deploy` would take the entry of `data` for a directory.
    note: '',
    'migrate.sh': convert(tag, 'migration'),
    'revert.sh': convert('$(cat "$UPSTART_PREVIOUS_CODE/format")', 'reverse')
  }
}

export const RELEASE: Service = {
  ...PROGRAM,
  kind: 'a service file',
  hasServiceFile: true,
  first: () => releaseOf('plain', []),
  second: (_, __, faults, tag) => releaseOf(tag, faults)
}

export const serverNamed = (name: string): Service => ({
  kind: 'a server',
  ...withFile(
    name,
    "server: { directory: './service', command: ['sh', 'run.sh'], check: ['sh', 'check.sh'], ready: ['sh', 'ready.sh'], minReady: '0s' }",
    (tag, faults) => ({
      'service/run.sh': `[ -e note ] || echo ${tag}: > note\n[ ${modeOf(faults, 'service')} = sound ] && exec sleep 3600\n`,
      'service/check.sh': `[ ${modeOf(faults, 'start')} = sound ]\n`,
      // The hook itself never changes, because its trial would keep a faulty version from starting.
      'service/ready.sh': '. ./probe.sh\n',
      'service/probe.sh': `[ ${modeOf(faults, 'service')} = sound ] && grep -q '^${tag}:' note\n`
    })
  )
})
export const SERVER = serverNamed('Db')

/** Switches off the faults in a new version, without touching the sources of earlier versions. */
export function correctSources(directory: string): void {
  for (const path of globSync(join(directory, '**/*.{ts,js,mjs,sh}'))) {
    const text = readFileSync(path, 'utf8').replaceAll('FAULTY', 'sound')
    writeFileSync(path, text.replace('  static override methods = { ...Former', "  modes = ['sound', 'sound']\n$&"))
  }
}
