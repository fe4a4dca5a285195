/** Measures the traffic between each site and the other sites, and reports the busiest sites (SPEC M73). */
import type { Sites } from './sites.ts'
import { type Peak, TrafficMeter } from './traffic-meter.ts'

/** The maximum number of sites that a result lists. */
const MOST_NAMED = 8

export interface SiteBytes {
  site: string
  sentBytes: number
  receivedBytes: number
  peakSent: Peak
  peakReceived: Peak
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
  readonly #sent: TrafficMeter
  readonly #received: TrafficMeter

  constructor(sites: Sites) {
    this.#sites = sites
    this.#sent = new TrafficMeter(sites.names.length)
    this.#received = new TrafficMeter(sites.names.length)
  }

  add(from: number, to: number, bytes: number, leftMs: number, arrivedMs: number): void {
    const [sender, receiver] = [this.#sites.of[from]!, this.#sites.of[to]!]
    if (sender === receiver) return
    this.#sent.add(sender, bytes, leftMs)
    this.#received.add(receiver, bytes, arrivedMs)
  }

  /** @param source The peer at which the last upgrade was injected. */
  report(source: number | undefined): SitesReport {
    const { names, of } = this.#sites
    const peaks = names.map((_, site) =>
      Math.max(this.#sent.peak(site).bytesPerSecond, this.#received.peak(site).bytesPerSecond)
    )
    const busiest = [...peaks.keys()].sort((a, b) => peaks[b]! - peaks[a]! || a - b).slice(0, MOST_NAMED)
    return {
      sites: names.length,
      busiest: busiest.map((site) => this.#bytesOf(site)),
      ...(source === undefined ? {} : { source: this.#bytesOf(of[source]!) })
    }
  }

  #bytesOf(site: number): SiteBytes {
    return {
      site: this.#sites.names[site]!,
      sentBytes: this.#sent.bytes[site]!,
      receivedBytes: this.#received.bytes[site]!,
      peakSent: this.#sent.peak(site),
      peakReceived: this.#received.peak(site)
    }
  }
}
