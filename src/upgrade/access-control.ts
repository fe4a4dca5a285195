/**
 * Per-method access lists (SPEC A8). They are part of the signed upgrade, and the called node enforces them. A method without
 * an access list is open to every caller that the fleet admits.
 */
import { z } from 'zod'
import { nameSchema, peerIdSchema } from '../names.ts'

const MAX_METHODS = 128
const MAX_NAMED = 32

/** The allowed callers of a method. A caller must match at least one of the fields. */
const callersSchema = z.strictObject({
  /** The ids of allowed peers and clients. The connection authenticates the caller's id. */
  peers: z.array(peerIdSchema).min(1).max(MAX_NAMED).optional(),
  /** The classes whose code may call the method. In a private fleet, tickets restrict which peers can host each class. */
  classes: z.array(nameSchema).min(1).max(MAX_NAMED).optional(),
  /** Allows callers that hold an operator's ticket. */
  operators: z.literal(true).optional()
})
type Callers = z.infer<typeof callersSchema>

const byMethod = (callers: z.ZodType<Callers>): z.ZodType<Record<string, Callers>> =>
  z
    .record(nameSchema, callers)
    .refine((access) => Object.keys(access).length <= MAX_METHODS, `at most ${MAX_METHODS} methods`)

/** Maps each method to its allowed callers, as an author writes it. */
export const accessSchema = byMethod(
  callersSchema.refine(
    (one) => Object.keys(one).length > 0,
    'specify the allowed callers with "peers", "classes" or "operators"'
  )
)

/** A later release may name the callers only in fields that this release skips. Nobody may call that method here. */
export const signedAccessSchema = byMethod(callersSchema)

export type Access = z.infer<typeof accessSchema>

/** The identity of a caller. */
export interface CallerIdentity {
  peer: string
  /**
   * The calling object, as reported by its node and permitted by that node's ticket. It is undefined if the caller is not a
   * hosted object.
   */
  object: string | undefined
  isOperator: boolean
}

/** Whether the access list allows a caller to call a method. @param lineageOf returns the object that a class name refers to */
export function mayCall(
  access: Access | undefined,
  method: string,
  { peer, object, isOperator }: CallerIdentity,
  lineageOf: (className: string) => string | undefined
): boolean {
  const callers = access !== undefined && Object.hasOwn(access, method) ? access[method] : undefined
  if (callers === undefined) return true
  if (callers.operators === true && isOperator) return true
  if (callers.peers?.includes(peer) === true) return true
  return object !== undefined && callers.classes?.some((name) => (lineageOf(name) ?? name) === object) === true
}

/** Lists the allowed callers of a method. The list appears in the error message that a rejected caller receives. */
export function describeCallers(access: Access, method: string): string {
  const { peers = [], classes = [], operators } = access[method]!
  const named = [...classes.map((name) => `class ${name}`), ...peers.map((peer) => `peer ${peer}`)]
  return [...named, ...(operators === true ? ['operators'] : [])].join(', ')
}
