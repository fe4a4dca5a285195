/**
 * The parts that the TypeScript and Python client generators share (SPEC U21): the methods that programs outside the fleet can
 * call, naming helpers, and error tables.
 */
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { Access } from '../../../src/upgrade/access-control.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { AMONG_MEMBERS, withoutFormMethods } from '../../../src/versions/form-methods.ts'

export interface ClientMethod {
  name: string
  /** Whether the call may be retried when its outcome is unknown. */
  isRepeatable: boolean
}

export interface ClientPlan {
  className: string
  version: number
  methods: readonly ClientMethod[]
  /** The type declarations that `pack` wrote, or undefined if an earlier release packed the bundle. */
  types: string | undefined
}

export interface GeneratedClient {
  text: string
  /** The methods that the client omits because their arguments or results cannot be transferred. */
  leftOut: { method: string; why: string }[]
}

/** Lists the methods that programs outside the fleet may call. */
export function methodsForClients({ methods }: Interface, access: Access | null | undefined): ClientMethod[] {
  const isOpen = (name: string): boolean => {
    const allowed = access?.[name]
    return allowed === undefined || allowed.peers !== undefined || allowed.operators === true
  }
  return Object.entries(withoutFormMethods(methods)).flatMap(([name, { kind, idempotent }]) =>
    name === HTTP_METHOD || AMONG_MEMBERS.test(name) || !isOpen(name)
      ? []
      : [{ name, isRepeatable: kind === 'observer' || idempotent === true }]
  )
}

/** The marker in the first comment of every generated client. */
export const WRITTEN_BY = 'Written by "upstart init --client".'

/** Converts a name to lower-case words with a separator, for example BoxOffice to box-office. */
export const words = (name: string, between: string): string =>
  name.replaceAll(/(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, between).toLowerCase()

/** Appends underscores to a name until it is unused, and adds it to `taken`. */
export function takeName(wanted: string, taken: Set<string>): string {
  let name = wanted
  while (taken.has(name)) name += '_'
  taken.add(name)
  return name
}

const FIRST_PORT = 7001

/** Returns an example command that opens a gateway for each class, each on its own port. */
export const gatewayCommand = (...plans: readonly Pick<ClientPlan, 'className' | 'version'>[]): string =>
  plans.reduce(
    (command, { className, version }, at) =>
      `${command} --gateway ${className}@${version}=127.0.0.1:${FIRST_PORT + at}`,
    'upstart-peer'
  )

/**
 * The errors that prove that a call was not executed. Clients need this list because the errors of the gateway itself do not say so.
 * `Forbidden` is no proof, because a proxy may also send it.
 */
const NOT_EXECUTED = ['Malformed', 'NoSuchMethod', 'Disallowed', 'Retired', 'Oversize', 'Unavailable', 'Misplaced']

/** Inserts that list into the code of a client. Its text is a valid literal in both TypeScript and Python. */
export const withUnexecutedErrors = (runtime: string): string =>
  runtime.replace('__NOT_EXECUTED__', `[${NOT_EXECUTED.map((name) => `'${name}'`).join(', ')}]`)
