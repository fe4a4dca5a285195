/**
 * Builds the table that shows how each method of each version is served before and after the upgrade. It is computed
 * from the interfaces. A specification, if there is one, adds the refusals.
 */
import type { Interface } from '../upgrade/manifest.ts'
import { reach } from './consistency/laws.ts'
import { Work } from './consistency/work.ts'
import { isDisallowed, type Phase, simulatedSide, smallCalls } from './model/model.ts'
import type { Specification } from './model/specification.ts'
import type { CheckedCode, CheckedSimulation } from './stages/stage.ts'

export type Cell =
  /** The current object serves the method. */
  | 'direct'
  /** The current object serves the method, and a simulation object intercepts it. */
  | 'intercepted'
  /** A simulation object serves the method. */
  | 'delegated'
  /** A simulation object refuses the method, either always or in some states. */
  | 'disallowed'
  | 'partly disallowed'
  /** The version has no simulation object, so calls fail with Unavailable before the upgrade, or with Retired after it. */
  | 'not served'
  /** The simulation object exists but lacks the method, which is an error. */
  | 'missing'

export interface MatrixRow {
  version: number
  className: string
  method: string
  kind: 'observer' | 'mutator'
  before: Cell
  after: Cell
}

export interface Difference {
  method: string
  what: string
}

type Offered = Pick<CheckedSimulation, 'interface' | 'intercepts'>
type Served = Pick<CheckedCode, 'from' | 'to'> & {
  past: Offered | 'subtype' | null
  future: Offered | null
  old: { className: string; interface: Interface }
  new: { className: string; interface: Interface }
}

export function matrixOf(code: Served, spec: Specification | null): MatrixRow[] {
  const { future, past } = code
  const oldRows = Object.entries(code.old.interface.methods).map(([method, { kind }]): MatrixRow => {
    const before = future?.intercepts.includes(method) === true ? 'intercepted' : 'direct'
    const served = past === 'subtype' ? code.new.interface : (past?.interface ?? null)
    const after = refusals(spec, 'after', method, cellOf(served, method))
    return { version: code.from, className: code.old.className, method, kind, before, after }
  })
  const newRows = Object.entries(code.new.interface.methods).map(([method, { kind }]): MatrixRow => {
    const before = refusals(spec, 'before', method, cellOf(future?.interface ?? null, method))
    const after = past !== 'subtype' && past?.intercepts.includes(method) === true ? 'intercepted' : 'direct'
    return { version: code.to, className: code.new.className, method, kind, before, after }
  })
  return [...oldRows, ...newRows]
}

const cellOf = (served: Interface | null, method: string): Cell =>
  served === null ? 'not served' : Object.hasOwn(served.methods, method) ? 'delegated' : 'missing'

/** The budget for one method, in model evaluations. */
const MATRIX_WORK = 20_000

/** Refines a cell according to whether the simulation object refuses the method in all reachable states, in some, or in none. */
function refusals(spec: Specification | null, phase: Phase, method: string, cell: Cell): Cell {
  if (spec === null || cell !== 'delegated' || spec.disallows[phase][method] === undefined) return cell
  const side = simulatedSide(phase)
  const kind = spec[side].methods[method]!.kind
  const calls = smallCalls(spec, side, kind).filter((call) => call.method === method)
  const refused = reach(spec, new Work(MATRIX_WORK))
    .reached.filter((one) => one.phase === phase)
    .flatMap(({ place }) => calls.map((call) => isDisallowed(spec, place.pair, phase, call)))
  if (refused.length > 0 && refused.every(Boolean)) return 'disallowed'
  return refused.some(Boolean) ? 'partly disallowed' : cell
}

/** Lists the differences between the methods of two types. @param arities the number of parameters of each method, where it is known */
export function differences(
  old: Interface,
  next: Interface,
  arities: { old: Record<string, number>; new: Record<string, number> } = { old: {}, new: {} }
): Difference[] {
  const found: Difference[] = []
  for (const [method, { kind }] of Object.entries(old.methods)) {
    const other = next.methods[method]
    if (other === undefined) found.push({ method, what: 'gone' })
    else if (other.kind !== kind)
      found.push({ method, what: `became ${other.kind === 'mutator' ? 'a mutator' : 'an observer'}` })
    else if (arities.old[method] !== undefined && arities.old[method] !== arities.new[method])
      found.push({ method, what: `takes ${arities.new[method]} instead of ${arities.old[method]} arguments` })
  }
  for (const method of Object.keys(next.methods))
    if (!Object.hasOwn(old.methods, method)) found.push({ method, what: 'added' })
  return found
}
