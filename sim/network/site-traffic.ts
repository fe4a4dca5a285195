/** Measures the traffic between each site and the other sites, and reports the busiest sites. */
import type { Sites } from './sites.ts'
import { peakRate, type Traffic, TrafficMeter } from './traffic-meter.ts'

/** The maximum number of sites that a result lists. */
const MOST_NAMED = 8

export interface SiteBytes extends Traffic {
  site: string
}

export interface SitesReport {
  sites: number
  /** The sites with the highest peaks, busiest first. */
  busiest: SiteBytes[]
  /** The site at which the last upgrade was injected. */
  source?: SiteBytes
}

export class SiteTraffic {
  readonly #sites: Sites
  readonly #meter: TrafficMeter

  constructor(sites: Sites) {
    this.#sites = sites
    this.#meter = new TrafficMeter(sites.names.length)
  }

  add(from: number, to: number, bytes: number, leftMs: number, arrivedMs: number): void {
    const sender = this.#sites.of[from]!
    const receiver = this.#sites.of[to]!
    if (sender !== receiver) this.#meter.add(sender, receiver, bytes, leftMs, arrivedMs)
  }

  /** @param source The peer at which the last upgrade was injected. */
  report(source: number | undefined): SitesReport {
    const { names, of } = this.#sites
    const all = names.map((site, index) => ({ site, ...this.#meter.read(index) }))
    return {
      sites: names.length,
      busiest: all.toSorted((a, b) => peakRate(b) - peakRate(a)).slice(0, MOST_NAMED),
      ...(source === undefined ? {} : { source: all[of[source]!]! })
    }
  }
}
