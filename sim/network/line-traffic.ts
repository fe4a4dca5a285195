/**
 * Measures the traffic and its cost for each kind of network link. Peers are grouped by the labels that `bandwidth`
 * selects, or else by region. The cost assumes a price per gigabyte.
 */
import type { Price } from '../environment.ts'
import { roundTo } from '../numbers.ts'
import type { Scenario } from '../scenario.ts'
import { labelsOf, matches, placeOf } from './topology.ts'
import { type Peak, TrafficMeter } from './traffic-meter.ts'

/** With more regions than this, traffic is not broken down by region. */
const MOST_PLACES = 32
const GIGABYTE = 1e9

export interface LineBytes {
  /** The labels that select this kind of link, such as `line=thin`. If no labels select it, this is `others` or `all`. */
  line: string
  peers: number
  sentBytes: number
  receivedBytes: number
  /** The peaks of the combined traffic on all links of this kind. */
  peakSent?: Peak
  peakReceived?: Peak
  /** The cost of the traffic. It is absent if the scenario gives no price. */
  cost?: number
}

type Kind = { name: string; price: Price | undefined }

/** Accumulates the bytes sent and received during a run, for each kind of link. */
export class LineTraffic {
  readonly #kinds: readonly Kind[]
  /** The kind of each peer's link, or undefined if there is only one kind. */
  readonly #kindOf: Uint8Array | undefined
  readonly #peers: Float64Array
  readonly #meter: TrafficMeter

  constructor(scenario: Scenario) {
    const { peers, places, price } = scenario
    const bandwidth = scenario.bandwidth.slice(0, MOST_PLACES)
    const isByLabel = bandwidth.some(({ where }) => Object.keys(where).length > 0)
    const isByPlace = !isByLabel && places !== null && places.names.length <= MOST_PLACES
    const kinds: Kind[] = isByLabel
      ? bandwidth.map((one) => ({ name: nameOf(one.where), price: one.price ?? price }))
      : isByPlace
        ? places.names.map((name) => ({ name: `region=${name}`, price }))
        : [{ name: 'all', price: bandwidth[0]?.price ?? price }]
    if (isByLabel) kinds.push({ name: 'others', price })
    this.#kinds = kinds
    const kindAt = (node: number): number => {
      if (!isByLabel) return placeOf(scenario, node)
      const found = bandwidth.findIndex(({ where }) => matches(labelsOf(scenario, node), where))
      return found < 0 ? bandwidth.length : found
    }
    if (kinds.length > 1) this.#kindOf = Uint8Array.from({ length: peers }, (_, node) => kindAt(node))
    this.#peers = new Float64Array(kinds.length)
    this.#meter = new TrafficMeter(kinds.length)
    for (let node = 0; node < peers; node++) this.#peers[this.#kindOf?.[node] ?? 0]! += 1
  }

  add(from: number, to: number, bytes: number, leftMs: number, arrivedMs: number): void {
    this.#meter.add(this.#kindOf?.[from] ?? 0, this.#kindOf?.[to] ?? 0, bytes, leftMs, arrivedMs)
  }

  lines(): LineBytes[] {
    return this.#kinds.flatMap(({ name, price }, kind) => {
      const counted = { line: name, peers: this.#peers[kind]!, ...this.#meter.read(kind) }
      if (counted.peers === 0) return []
      if (price === undefined) return [counted]
      const cost = (counted.sentBytes * price.sent + counted.receivedBytes * price.received) / GIGABYTE
      return [{ ...counted, cost: roundTo(cost, 4) }]
    })
  }
}

function nameOf(where: Readonly<Record<string, readonly string[]>>): string {
  const labels = Object.entries(where).map(([label, values]) => `${label}=${values.join('|')}`)
  return labels.length === 0 ? 'others' : labels.join(' ')
}
