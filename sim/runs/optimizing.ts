/** Tunes V8 for a run. Node is started with a large maximum size for the young generation, which only large runs should use. */
import { setFlagsFromString } from 'node:v8'

/** The minimum fleet size at which a run is long and uniform enough to benefit from delayed optimisation. */
const LARGE = 500
/** The number of calls after which TurboFan optimises a function. V8's default is 3000. */
const RUNS = 10_000
/** How much bytecode TurboFan inlines into one function. With V8's default of 920, compiling costs more than it saves. */
const INLINED_BYTES = 200
/** The minimum memory at which a minor garbage collection spends most of its time iterating over the heap's pages. */
const MANY_BYTES = 1.2e9
/** A fleet of this size needs that much memory in any scenario. */
const HUGE = 50_000
/**
 * How much the heap may grow between full garbage collections. V8's default of up to 300% increases a run's memory use by half.
 * A huge fleet still uses 300%, because a full collection is slow with so many peers, and frees little memory since all peers
 * stay alive.
 */
const GROWTH_PERCENT = 80
const HUGE_GROWTH_PERCENT = 300
/**
 * The census sketches live outside the heap. By default, each 30% growth of external memory triggers a full garbage collection,
 * which takes a minute with a million peers.
 */
const OUTSIDE_OF_HEAP = ['--external-memory-accounted-in-global-limit', '--external-memory-max-growing-factor=4']
/** Most of a peer's code never reaches TurboFan, so the cheaper compiler Maglev has to inline its many small methods. */
const MORE_INLINING = ['--min-maglev-inlining-frequency=0.3', '--max-maglev-inline-depth=2']
/** Each phase of a roll-out takes new branches, which discards optimized code. By default, that code stays slow for 500 more calls. */
const EARLY_MAGLEV = ['--invocation-count-for-maglev=80', '--minimum-invocations-after-ic-update=20']
/** Records and annexes have optional fields, and so more than the four shapes that V8 keeps at each access by default. */
const MORE_SHAPES = '--max-valid-polymorphic-map-count=10'

/**
 * Sets the V8 flags for a fleet size.
 *
 * In a large fleet, every function of a peer runs thousands of times. With 10,000 peers, optimising all these functions takes a
 * quarter of the CPU time, so only the hottest functions are optimised.
 *
 * The young generation is kept small so that it fits into the CPU cache. With a large heap it may grow, which makes
 * collections less frequent.
 * @param bytes the estimated memory of the run
 */
export function optimizeFor(peers: number, bytes = 0): void {
  for (const option of OUTSIDE_OF_HEAP) setFlagsFromString(option)
  setFlagsFromString(`--semi-space-growth-factor=${peers < HUGE && bytes < MANY_BYTES ? 1 : 16}`)
  setFlagsFromString(`--heap-growing-percent=${peers < HUGE ? GROWTH_PERCENT : HUGE_GROWTH_PERCENT}`)
  if (peers < LARGE) return
  delayOptimization()
  for (const option of [...MORE_INLINING, ...EARLY_MAGLEV, MORE_SHAPES]) setFlagsFromString(option)
}

export function delayOptimization(): void {
  setFlagsFromString(`--invocation-count-for-turbofan=${RUNS}`)
  setFlagsFromString(`--max-inlined-bytecode-size-cumulative=${INLINED_BYTES}`)
}
