/**
 * The context file (SPEC C60) tells commands which fleet a directory works with: its root, the operator's credentials, the signing keys
 * and the hosts. It contains paths and addresses but no secrets. Its paths are relative to its own directory, or
 * start with `~/` for the home directory of whoever runs the command.
 */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { Document } from 'yaml'
import { z } from 'zod'
import { didYouMean } from '../../../src/did-you-mean.ts'
import { attempt, Refusal } from '../../../src/errors.ts'
import { peerNameSchema } from '../../../src/names.ts'
import type { Trust } from '../../../src/trust/trust.ts'
import { parseYamlFile, readYamlBytes, type YamlFile } from '../../base/encoding/yaml-file.ts'
import { writeWhole } from '../../base/files/whole-file.ts'
import { unreadable } from '../../base/os/system-errors.ts'
import { FLEET_DIRECTORY } from '../../peer/keys/work-tree.ts'
import { chooseRootFile, type RootFiles, saveRoots } from './newest-root.ts'

const path = z.string().min(1)
const address = z.string().regex(/^\/.+\/p2p\/[A-Za-z0-9]+$/, 'write an address that ends in /p2p/PEER')

/** Like the configuration of a peer, the file may have a single value in place of a list. */
const list = <Item extends z.ZodType>(item: Item) =>
  z.preprocess((given) => (typeof given === 'string' ? [given] : given), z.array(item))

/** A mapping that rejects unknown keys. A key without a value counts as absent, as when all entries of a list are commented out. */
function mapping<Shape extends z.ZodRawShape>(shape: Shape) {
  const withoutEmpty = (given: unknown): unknown =>
    typeof given === 'object' && given !== null && !Array.isArray(given)
      ? Object.fromEntries(Object.entries(given).filter(([key, value]) => value !== null || !(key in shape)))
      : given
  const error: z.core.$ZodErrorMap = (issue) =>
    issue.code === 'unrecognized_keys' ? `unknown key${didYouMean(issue.keys[0]!, Object.keys(shape))}` : undefined
  return z.preprocess(withoutEmpty, z.strictObject(shape, { error }))
}

const keys = list(path).optional()

const hostSchema = mapping({
  name: peerNameSchema,
  address,
  group: z.string().min(1),
  /** The ssh destination. The peers of a practice fleet do not have one. */
  ssh: z.string().min(1).optional(),
  /**
   * Whether the host was removed or replaced. The host's entry is kept, so that a rerun of the command can tell that the work
   * is already done.
   */
  removed: z.stringbool('write true or false').optional()
})

const contextSchema = mapping({
  name: peerNameSchema,
  root: path,
  ticket: path.optional(),
  identity: path.optional(),
  keys: mapping({ release: keys, operator: keys, admission: keys }).default({}),
  /** The addresses of peers that are not listed as hosts. */
  peers: list(address).default([]),
  hosts: z.array(hostSchema).default([])
})

export type FleetHost = z.infer<typeof hostSchema>
export type ContextFields = z.infer<typeof contextSchema>
export type SigningRole = keyof ContextFields['keys']

export const peerOfHost = ({ address }: Pick<FleetHost, 'address'>): string => address.split('/').at(-1)!

const HEADER = ` In this directory and its subdirectories, upstart commands act on this fleet. Flags and variables override these values.
 This file contains no secrets. The private keys are in ${FLEET_DIRECTORY}, where git ignores them.`

/**
 * A parsed context file. The paths that it returns are relative to the working directory. Updates replace the file atomically
 * and keep the user's comments.
 */
export class FleetContext {
  readonly file: string
  #fields: ContextFields
  /** Whether the newest roots are in the ignored copy of the root file. */
  #usesCopy = false

  private constructor(file: string, fields: ContextFields) {
    this.file = resolve(file)
    this.#fields = fields
  }

  /** @throws Refusal if the file cannot be read or is not valid. */
  static async read(file: string): Promise<FleetContext> {
    const context = new FleetContext(file, (await parseFile(file)).fields)
    context.#usesCopy = (await chooseRootFile(context.rootFiles)) !== context.rootFiles.listed
    return context
  }

  static async create(file: string, fields: Partial<ContextFields>): Promise<FleetContext> {
    const document = new Document(fields)
    document.commentBefore = HEADER
    await writeWhole(file, Buffer.from(document.toString({ lineWidth: 0 })))
    return await FleetContext.read(file)
  }

  get name(): string {
    return this.#fields.name
  }

  /** The file with the newest roots that this machine knows. */
  get root(): string {
    return this.rootFiles[this.#usesCopy ? 'copy' : 'listed']
  }

  get rootFiles(): RootFiles {
    return { listed: this.#locate(this.#fields.root), copy: this.pathOf('newest-root.json') }
  }

  /** The paths of all private keys that the fleet has or may get on this machine. */
  get privateFiles(): string[] {
    const { identity, keys } = this.#fields
    const listed = [identity, ...Object.values(keys).flat()].filter((one) => one !== undefined)
    return [...new Set([this.pathOf('root'), ...listed.map((one) => this.#locate(one))])]
  }

  async saveRoots(trust: Trust): Promise<void> {
    this.#usesCopy = (await saveRoots(this.rootFiles, trust)) !== this.rootFiles.listed
  }

  /**
   * The operator's ticket and identity, if both files exist. These files are personal to each operator, so a fresh checkout
   * does not have them.
   */
  get credentials(): { ticket?: string; identity?: string } {
    const { ticket, identity } = this.#fields
    if (ticket === undefined || identity === undefined) return {}
    const files = { ticket: this.#locate(ticket), identity: this.#locate(identity) }
    return Object.values(files).every((file) => existsSync(file)) ? files : {}
  }

  /** The files of an operator who has the identity but not its ticket, as after restoring saved keys into a new checkout. */
  get missingTicket(): { ticket: string; identity: string } | undefined {
    if (this.#fields.ticket === undefined || this.#fields.identity === undefined) return undefined
    const ticket = this.#locate(this.#fields.ticket)
    const identity = this.#locate(this.#fields.identity)
    return existsSync(identity) && !existsSync(ticket) ? { ticket, identity } : undefined
  }

  get hosts(): FleetHost[] {
    return this.#fields.hosts.filter(({ removed }) => removed !== true)
  }

  /** Whether the hosts are the peers that `fleet new --local` has started on this machine. */
  get isPractice(): boolean {
    const { hosts } = this
    return hosts.length > 0 && hosts.every(({ name, ssh }) => ssh === undefined && existsSync(this.pathOf(name)))
  }

  get removedHosts(): FleetHost[] {
    return this.#fields.hosts.filter(({ removed }) => removed === true)
  }

  get addresses(): string[] {
    return [...this.hosts.map((host) => host.address), ...this.#fields.peers]
  }

  /** Returns the paths of the role's private keys that exist on this machine. */
  keysOf(role: SigningRole): string[] {
    return (this.#fields.keys[role] ?? []).map((key) => this.#locate(key)).filter((key) => existsSync(key))
  }

  /** Returns the path of a file in the fleet's `.upstart` directory. */
  pathOf(name: string): string {
    return this.#locate(join(FLEET_DIRECTORY, name))
  }

  /** Adds hosts in a single write. A host replaces the entry with the same name, or else its own entry under an earlier name. */
  async saveHosts(...hosts: readonly FleetHost[]): Promise<void> {
    // The file is read again, because another command may have changed it since this one started.
    const { document, fields } = await parseFile(this.file)
    if (fields.hosts.length === 0) document.set('hosts', document.createNode([]))
    for (const host of hosts) {
      const named = fields.hosts.findIndex(({ name }) => name === host.name)
      const isRenamed = (one: FleetHost): boolean => one.removed !== true && peerOfHost(one) === peerOfHost(host)
      const known = named < 0 ? fields.hosts.findIndex(isRenamed) : named
      const index = known < 0 ? fields.hosts.length : known
      fields.hosts[index] = host
      document.setIn(['hosts', index], document.createNode(host))
    }
    await writeWhole(this.file, Buffer.from(document.toString({ lineWidth: 0 })))
    this.#fields = fields
  }

  /** Resolves a path from the file. The result is relative to the working directory, because it appears in messages. */
  #locate(file: string): string {
    return relative('.', resolve(dirname(this.file), file.replace(/^~(?=\/)/, homedir)))
  }
}

async function parseFile(file: string): Promise<{ document: Document; fields: ContextFields }> {
  const bytes = readYamlBytes(file, unreadable(file, 'specify the file that "upstart fleet new" wrote'))
  const malformed = (problem: string, fix = 'correct the file'): Refusal =>
    new Refusal('Malformed', problem, { fix: `${fix}, or ignore it with --context none` })
  const read = attempt(() => parseYamlFile(file, bytes, { flag: '', example: 'name: shop', isText: () => true }))
  if (read instanceof Refusal) throw malformed(read.problem, read.fix)
  const parsed = contextSchema.safeParse(read.values)
  if (!parsed.success) throw malformed(describeIssue(read, parsed.error.issues))
  return { document: read.document, fields: parsed.data }
}

/** A misspelt key is reported first, because it is the cause of the missing key that accompanies it. */
function describeIssue({ placeOf }: YamlFile, issues: readonly z.core.$ZodIssue[]): string {
  const issue = issues.find(({ code }) => code === 'unrecognized_keys') ?? issues[0]!
  const path = issue.code === 'unrecognized_keys' ? [...issue.path, issue.keys[0]!] : issue.path
  return `${placeOf(path)}: ${path.join('.')}: ${issue.message}`
}
