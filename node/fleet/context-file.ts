/**
 * The context file (SPEC C60) tells commands which fleet a directory works with: its root, the operator's credentials, the signing keys
 * and the hosts. It contains paths and addresses but no secrets. Its paths are relative to its own directory.
 */
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join, relative, resolve } from 'node:path'
import { Document, parseDocument } from 'yaml'
import { z } from 'zod'
import { explain } from '../../src/canonical-json.ts'
import { Refusal } from '../../src/errors.ts'
import { peerNameSchema } from '../../src/names.ts'
import { writeWhole } from '../files/whole-file.ts'
import { unreadable } from '../os/system-errors.ts'

/** The directory next to the context file that holds keys, tickets, archives and the peers of a practice fleet. */
export const FLEET_DIRECTORY = '.upstart'

const path = z.string().min(1)
const address = z.string().regex(/^\/.+\/p2p\/[A-Za-z0-9]+$/, 'write an address that ends in /p2p/PEER')

const hostSchema = z.object({
  name: peerNameSchema,
  address,
  group: z.string().min(1),
  /** The ssh destination. The peers of a practice fleet do not have one. */
  ssh: z.string().min(1).optional(),
  /**
   * Whether the host was removed or replaced. The host's entry is kept, so that a rerun of the command can tell that the work
   * is already done.
   */
  removed: z.boolean().optional()
})

const contextSchema = z.strictObject({
  name: peerNameSchema,
  root: path,
  ticket: path.optional(),
  identity: path.optional(),
  keys: z
    .strictObject({ release: z.array(path), operator: z.array(path), admission: z.array(path) })
    .partial()
    .default({}),
  /** The addresses of peers that are not listed as hosts. */
  peers: z.array(address).default([]),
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

  private constructor(file: string, fields: ContextFields) {
    this.file = resolve(file)
    this.#fields = fields
  }

  /** @throws Refusal if the file cannot be read or is not valid. */
  static async read(file: string): Promise<FleetContext> {
    return new FleetContext(file, (await parseFile(file)).fields)
  }

  static async create(file: string, fields: z.input<typeof contextSchema>): Promise<FleetContext> {
    const document = new Document(fields)
    document.commentBefore = HEADER
    await writeWhole(file, Buffer.from(document.toString({ lineWidth: 0 })))
    return await FleetContext.read(file)
  }

  get name(): string {
    return this.#fields.name
  }

  get root(): string {
    return this.#locate(this.#fields.root)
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

  get hosts(): FleetHost[] {
    return this.#fields.hosts.filter(({ removed }) => removed !== true)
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

  /** Adds hosts, or replaces existing entries with the same names, in a single write. */
  async saveHosts(...hosts: readonly FleetHost[]): Promise<void> {
    // The file is read again, because another command may have changed it since this one started.
    const { document, fields } = await parseFile(this.file)
    if (fields.hosts.length === 0) document.set('hosts', document.createNode([]))
    for (const host of hosts) {
      const known = fields.hosts.findIndex(({ name }) => name === host.name)
      const index = known < 0 ? fields.hosts.length : known
      fields.hosts[index] = host
      document.setIn(['hosts', index], document.createNode(host))
    }
    await writeWhole(this.file, Buffer.from(document.toString({ lineWidth: 0 })))
    this.#fields = fields
  }

  /** Resolves a path from the file. The result is relative to the working directory, because it appears in messages. */
  #locate(file: string): string {
    return relative('.', resolve(dirname(this.file), file))
  }
}

async function parseFile(file: string): Promise<{ document: Document; fields: ContextFields }> {
  const text = await readFile(file, 'utf8').catch(unreadable(file, 'specify the file that "upstart fleet new" wrote'))
  const fix = 'correct the file, or ignore it with --context none'
  const document = parseDocument(text)
  const [mistake] = document.errors
  if (mistake !== undefined) throw new Refusal('Malformed', `${file}: ${mistake.message.split(':\n')[0]}`, { fix })
  const parsed = contextSchema.safeParse(document.toJS())
  if (!parsed.success) throw new Refusal('Malformed', `${file}: ${explain(parsed.error)}`, { fix })
  return { document, fields: parsed.data }
}
