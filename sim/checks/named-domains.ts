/**
 * Finds the empty domains in a schedule, which are the domains whose label matches no machine in the fleet (SPEC M50). Until a
 * version has served somewhere, a machine whose domain comes after an empty domain must not start upgrading to that version.
 * The check uses the labels in the scenario, not the peers' knowledge of them.
 */
import type { Condition } from '../../src/schedule/schedule.ts'
import { labelsOf } from '../network/topology.ts'
import type { Scenario } from '../scenario.ts'

type Domains = Extract<Condition, { kind: 'domains' }>

/** Returns the mandatory `domains` conditions. Alternatives under `any` are not mandatory. */
function domainsOf(when: Condition): Domains[] {
  if (when.kind === 'domains') return [when]
  return when.kind === 'all' || when.kind === 'sequence' ? when.of.flatMap(domainsOf) : []
}

export class NamedDomains {
  readonly #scenario: Scenario
  /** The `label=value` pairs of all machines, computed on first use. */
  #labels: ReadonlySet<string> | undefined

  constructor(scenario: Scenario) {
    this.#scenario = scenario
  }

  /** Returns the first empty domain that comes before the machine's own domain, or undefined if there is none. */
  emptyBefore(index: number, when: Condition): string | undefined {
    const own = labelsOf(this.#scenario, index)
    for (const { by, order } of domainsOf(when)) {
      const at = order.findIndex((values) => values.includes(own[by] ?? ''))
      const earlier = at < 0 ? order : order.slice(0, at)
      const empty = earlier.find((values) => !values.some((value) => this.#all().has(`${by}=${value}`)))
      if (empty !== undefined) return `${by}=${empty.join('|')}`
    }
    return undefined
  }

  #all(): ReadonlySet<string> {
    this.#labels ??= new Set(
      Array.from({ length: this.#scenario.peers }, (_, index) => Object.entries(labelsOf(this.#scenario, index)))
        .flat()
        .map((pair) => pair.join('='))
    )
    return this.#labels
  }
}
