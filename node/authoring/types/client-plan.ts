/** What the modules for programs outside of a fleet are made of (SPEC U21): the methods that these programs can call, and their types. */
import { HTTP_METHOD } from '../../../src/http-method.ts'
import type { Access } from '../../../src/upgrade/access-control.ts'
import type { Interface } from '../../../src/upgrade/manifest.ts'
import { withoutFormMethods } from '../../../src/versions/form-methods.ts'

export interface ClientMethod {
  name: string
  /** Whether a call whose outcome is not known may be sent again. */
  isRepeatable: boolean
}

export interface ClientPlan {
  className: string
  version: number
  methods: readonly ClientMethod[]
  /** Declarations as `pack` wrote them; undefined for the bundle of an earlier release. */
  types: string | undefined
}

export interface GeneratedClient {
  text: string
  /** The methods that the module lacks, because their values could not make the round trip. */
  leftOut: { method: string; why: string }[]
}

/** Methods of replicated classes for the members among themselves. */
const AMONG_MEMBERS = /^replica(Vote|Look|Store|Round)$/

/** The methods that programs may call which are no objects of the fleet. */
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

/** The file of a bundle with the types of a class. */
export const typesFile = (className: string): string => `${className}.d.ts`

/** In the first comment of each client. */
export const WRITTEN_BY = 'Written by "upstart init --client".'

/** BoxOffice → box-office */
export const words = (name: string, between: string): string =>
  name.replaceAll(/(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, between).toLowerCase()

/** Appends underscores to a name until it is free, and takes it. */
export function takeName(wanted: string, taken: Set<string>): string {
  let name = wanted
  while (taken.has(name)) name += '_'
  taken.add(name)
  return name
}

const FIRST_PORT = 7001

/** Each class has a port of its own. */
export const gatewayCommand = (...plans: readonly Pick<ClientPlan, 'className' | 'version'>[]): string =>
  plans.reduce(
    (command, { className, version }, at) =>
      `${command} --gateway ${className}@${version}=127.0.0.1:${FIRST_PORT + at}`,
    'upstart-peer'
  )

/**
 * The HTTP statuses of errors, by whether the peer has certainly not executed the call. Clients need them because the first release
 * and the errors of the gateway itself do not say that.
 */
const STATUSES = {
  __NOT_EXECUTED__: {
    Malformed: 400,
    NoSuchMethod: 404,
    Disallowed: 409,
    Retired: 410,
    Oversize: 413,
    Unavailable: 503,
    Misplaced: 503
  },
  __MAYBE_EXECUTED__: {
    // A proxy may use this title, too.
    Forbidden: 403,
    PayloadTooLarge: 413,
    ApplicationError: 422,
    Cancelled: 499,
    Fault: 500,
    WouldBlock: 500,
    NotCommitted: 500,
    NotStateless: 500,
    OutcomeUnknown: 502,
    DeadlineExceeded: 504
  }
}

/** Fills these tables into the code of a client. Both languages read JSON as a literal. */
export const withStatuses = (runtime: string): string =>
  Object.entries(STATUSES).reduce(
    (text, [placeholder, table]) =>
      text.replace(placeholder, JSON.stringify(table, null, 1).replaceAll(/\s+/g, ' ').replaceAll('"', "'")),
    runtime
  )
