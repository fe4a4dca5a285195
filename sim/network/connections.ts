/**
 * The simulator's tables of connections (SPEC M5): one table of all connections, and one index by node. They use typed arrays,
 * because a large fleet has millions of connections.
 */

/** What the process at one end of a connection knows: nothing yet, that the connection is open, or that it is closed. */
export const NEVER = 0
export const CONNECTED = 1
export const GONE = 2
type Told = typeof NEVER | typeof CONNECTED | typeof GONE

/**
 * The size of a connection's record, which fits into one cache line. It has four bytes each for the two nodes, the flags and
 * the latency, and eight bytes per end for the arrival time of the last message.
 */
const RECORD_BYTES = 32
const SHORTS = RECORD_BYTES / 4
const LONGS = RECORD_BYTES / 8
const FLAGS = 2
const LATENCY = 3
const LAST = 2
/**
 * The layout of the flags. One bit says that the connection is open. Each end has two bits for what it knows about the
 * connection, and one bit that is set if the messages in flight to that end are lost.
 */
const OPEN = 1
const TOLD = 1
const CUT = 5
/**
 * The initial capacity, in connections per node. Two nodes share each connection, so this is a little more than half the usual
 * number of neighbours.
 */
const EACH = 6
const FIRST_CAPACITY = 256

/** All connections, by id. Ids are never reused. Each end of a connection is numbered `2 * id + side`, where side 0 dialled side 1. */
export class Connections {
  #count = 0
  #records: ArrayBuffer
  /** Typed views of the same records. */
  #numbers: Int32Array
  #latencies: Float32Array
  #times: Float64Array

  /** Capacity is reserved up front, because unused memory costs nothing, whereas growing the table triggers garbage collection. */
  constructor(nodes: number) {
    this.#records = new ArrayBuffer(Math.max(FIRST_CAPACITY, EACH * nodes) * RECORD_BYTES)
    this.#numbers = new Int32Array(this.#records)
    this.#latencies = new Float32Array(this.#records)
    this.#times = new Float64Array(this.#records)
  }

  /** Adds an open connection that neither end knows about yet. */
  add(dialler: number, target: number, latencyMs: number): number {
    const id = this.#count++
    const at = id * SHORTS
    if (at === this.#numbers.length) this.#grow()
    this.#numbers[at] = dialler
    this.#numbers[at + 1] = target
    this.#numbers[at + FLAGS] = OPEN
    this.#latencies[at + LATENCY] = latencyMs
    return id
  }

  /** Grows the table by only a quarter, because a large fleet opens most of its connections at the start. */
  #grow(): void {
    const records = new ArrayBuffer(Math.ceil(this.#count * 1.25) * RECORD_BYTES)
    new Uint8Array(records).set(new Uint8Array(this.#records))
    this.#records = records
    this.#numbers = new Int32Array(records)
    this.#latencies = new Float32Array(records)
    this.#times = new Float64Array(records)
  }

  /** Returns the number of a node's end of a connection. */
  end(id: number, node: number): number {
    return this.#numbers[id * SHORTS] === node ? 2 * id : 2 * id + 1
  }
  nodeAt(end: number): number {
    return this.#numbers[(end >> 1) * SHORTS + (end & 1)]!
  }
  otherAt(end: number): number {
    return this.nodeAt(end ^ 1)
  }
  latencyMs(id: number): number {
    return this.#latencies[id * SHORTS + LATENCY]!
  }

  /** Whether messages that are sent now will be delivered. An end may not have noticed yet that the connection is closed. */
  isOpen(id: number): boolean {
    return (this.#flags(id) & OPEN) !== 0
  }
  shut(id: number): void {
    this.#numbers[id * SHORTS + FLAGS] = this.#flags(id) & ~OPEN
  }

  told(end: number): Told {
    return ((this.#flags(end >> 1) >> (TOLD + 2 * (end & 1))) & 3) as Told
  }
  tell(end: number, told: Told): void {
    const shift = TOLD + 2 * (end & 1)
    this.#numbers[(end >> 1) * SHORTS + FLAGS] = (this.#flags(end >> 1) & ~(3 << shift)) | (told << shift)
  }

  /** Whether messages in flight to this end are lost. */
  isCut(end: number): boolean {
    return (this.#flags(end >> 1) & (1 << (CUT + (end & 1)))) !== 0
  }
  cut(end: number): void {
    this.#numbers[(end >> 1) * SHORTS + FLAGS] = this.#flags(end >> 1) | (1 << (CUT + (end & 1)))
  }

  /** Returns the arrival time of a message: `at`, or later if an earlier message to this end is still in flight. */
  inOrder(end: number, at: number): number {
    const place = (end >> 1) * LONGS + LAST + (end & 1)
    const ordered = Math.max(this.#times[place]!, at)
    this.#times[place] = ordered
    return ordered
  }

  #flags(id: number): number {
    return this.#numbers[id * SHORTS + FLAGS]!
  }
}

/** The initial capacity for each node, which covers its neighbours and a few other connections. */
const FIRST_PLACES = 12
const ROOM_FIELDS = 4
const USES = 1
const HAS = 2

/**
 * Maps each node's neighbours to the ids of their connections. Every node owns a contiguous range of places in one array, in no
 * particular order.
 */
export class NeighbourTable {
  /** For each node: where its range starts, how many places are used, and the capacity of the range. */
  readonly #rooms: Int32Array
  /** Each place holds a neighbour and a connection id. */
  #places: Int32Array
  #used: number

  constructor(nodes: number) {
    this.#rooms = new Int32Array(nodes * ROOM_FIELDS)
    for (let node = 0; node < nodes; node++) {
      this.#rooms[node * ROOM_FIELDS] = node * FIRST_PLACES
      this.#rooms[node * ROOM_FIELDS + HAS] = FIRST_PLACES
    }
    this.#used = nodes * FIRST_PLACES
    this.#places = new Int32Array(2 * this.#used)
  }

  get nodes(): number {
    return this.#rooms.length / ROOM_FIELDS
  }

  get(node: number, other: number): number | undefined {
    const place = this.#find(node, other)
    return place < 0 ? undefined : this.#places[2 * place + 1]!
  }

  set(node: number, other: number, id: number): void {
    let place = this.#find(node, other)
    if (place < 0) {
      const at = node * ROOM_FIELDS
      if (this.#rooms[at + USES] === this.#rooms[at + HAS]) this.#move(node)
      place = this.#rooms[at]! + this.#rooms[at + USES]!++
    }
    this.#places[2 * place] = other
    this.#places[2 * place + 1] = id
  }

  delete(node: number, other: number): void {
    const place = this.#find(node, other)
    if (place < 0) return
    const at = node * ROOM_FIELDS
    const last = this.#rooms[at]! + --this.#rooms[at + USES]!
    this.#places.copyWithin(2 * place, 2 * last, 2 * last + 2)
  }

  clear(node: number): void {
    this.#rooms[node * ROOM_FIELDS + USES] = 0
  }

  nodesOf(node: number): number[] {
    return this.#every(node, 0)
  }
  connectionsOf(node: number): number[] {
    return this.#every(node, 1)
  }

  #every(node: number, offset: 0 | 1): number[] {
    const all: number[] = []
    const first = this.#rooms[node * ROOM_FIELDS]!
    const end = first + this.#rooms[node * ROOM_FIELDS + USES]!
    for (let place = first; place < end; place++) all.push(this.#places[2 * place + offset]!)
    return all
  }

  #find(node: number, other: number): number {
    const first = this.#rooms[node * ROOM_FIELDS]!
    const end = first + this.#rooms[node * ROOM_FIELDS + USES]!
    for (let place = first; place < end; place++) if (this.#places[2 * place] === other) return place
    return -1
  }

  /** Moves a node's range to the end of the array, and doubles its capacity. The old range is not reused, because few nodes ever move. */
  #move(node: number): void {
    const at = node * ROOM_FIELDS
    const first = this.#rooms[at]!
    const room = this.#rooms[at + HAS]! * 2
    if (2 * (this.#used + room) > this.#places.length) {
      const places = new Int32Array(Math.ceil(this.#places.length * 1.25) + 2 * room)
      places.set(this.#places)
      this.#places = places
    }
    this.#places.copyWithin(2 * this.#used, 2 * first, 2 * (first + this.#rooms[at + USES]!))
    this.#rooms[at] = this.#used
    this.#rooms[at + HAS] = room
    this.#used += room
  }
}
