/** The networks of `scripts/hosts --on regions`, as data from which both the real and the simulated fleet are built. */

/** Peers that share one line to their region. */
export interface SiteLayout {
  peers: number
  downMbit: number
  upMbit: number
  /** Whether the peers are behind a router that forwards no ports. */
  hasNat: boolean
}

export interface RegionLayout {
  name: string
  /** The one-way delay between the region and the backbone. A packet to another region takes the sum of two such delays. */
  delayMs: number
  /** The first site must not have NAT. Its first peer is the region's bootstrap contact. */
  sites: readonly SiteLayout[]
}

export interface Layout {
  name: string
  /** Upgrades are injected at the first peer of the first region. */
  regions: readonly RegionLayout[]
  /** The jitter and the packet loss between each region and the backbone. */
  jitterMs: number
  loss: number
  bundleBytes: number
}

export const server = (mbit: number): SiteLayout => ({ peers: 1, downMbit: mbit, upMbit: mbit, hasNat: false })
export const office = (peers: number, downMbit: number, upMbit: number): SiteLayout => ({
  peers,
  downMbit,
  upMbit,
  hasNat: true
})

/** The rates are low, so that the lines and not the CPUs of one machine limit the fleet. */
const SITES = [server(2), server(1), server(1), server(1), server(1), office(3, 1.5, 0.5)]

/** The simulator's model was developed against this network. */
export const CONTINENTS: Layout = {
  name: 'continents',
  regions: [
    { name: 'eu', delayMs: 10, sites: SITES },
    { name: 'us', delayMs: 35, sites: SITES },
    { name: 'asia', delayMs: 100, sites: SITES }
  ],
  jitterMs: 4,
  loss: 0.002,
  bundleBytes: 4_000_000
}

/** The model was corrected with this network too. Its source is alone and far away, and most peers have NAT. */
export const BRANCHES: Layout = {
  name: 'branches',
  regions: [
    { name: 'head', delayMs: 70, sites: [server(8)] },
    {
      name: 'north',
      delayMs: 15,
      sites: [server(2), server(2), office(2, 2, 0.4), office(2, 2, 0.4), office(1, 2, 0.4)]
    },
    { name: 'south', delayMs: 50, sites: [server(3), server(1), office(4, 3, 1)] },
    { name: 'island', delayMs: 160, sites: [server(2), server(2), office(2, 1, 0.3)] }
  ],
  jitterMs: 8,
  loss: 0.005,
  bundleBytes: 3_000_000
}

/** This network checks the model, so do not tune the model on it. One region is behind a satellite link. */
export const SATELLITE: Layout = {
  name: 'satellite',
  regions: [
    { name: 'city', delayMs: 5, sites: [server(3), server(3), server(1.5), office(3, 4, 1), office(1, 2, 0.5)] },
    { name: 'coast', delayMs: 60, sites: [server(4), server(1), office(2, 3, 0.6)] },
    { name: 'rig', delayMs: 280, sites: [server(2), server(2), office(3, 2, 1)] }
  ],
  jitterMs: 3,
  loss: 0.001,
  bundleBytes: 3_500_000
}

/** The position of one peer in a layout. */
export interface Seat {
  name: string
  region: RegionLayout
  site: SiteLayout
  siteName: string
  group: string
}

const GROUP_SIZE = 3

/**
 * Lists the peers of a layout. In a region with more than three peers, the first two and the last one form a group of their own.
 * The other groups have one member in each region, at different positions, so that they mix peers with and without NAT.
 */
export function seatsOf({ regions }: Layout): Seat[] {
  return regions.flatMap((region, regionIndex) => {
    const places = region.sites.flatMap((site, index) =>
      Array.from({ length: site.peers }, () => ({ region, site, siteName: `${region.name}-${index + 1}` }))
    )
    const local = places.length > GROUP_SIZE ? [places[0], places[1], places.at(-1)] : []
    const spread = places.filter((place) => !local.includes(place))
    return places.map((place, index) => ({
      ...place,
      name: `${region.name}${index + 1}`,
      group: local.includes(place) ? region.name : `spread${(spread.indexOf(place) + regionIndex) % spread.length}`
    }))
  })
}
