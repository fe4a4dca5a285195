/**
 * Lays out the fleet map. Each group gets a rectangle, called a field, whose area is proportional to the size of the group.
 * Each member is drawn as a spot in its group's field.
 */
import { hierarchy, treemap } from 'd3-hierarchy'

export interface Spot {
  key: string
  x: number
  y: number
}

interface Room {
  left: number
  top: number
  width: number
  height: number
}

export interface Field extends Room {
  name: string
}

export interface Places {
  fields: Field[]
  spots: Spot[]
  /** The radius of each spot, in pixels. */
  radius: number
  /** The width available for the name below each spot, in pixels. It is 0 if the spots are too close together to show names. */
  nameWidth: number
  /** Whether the fields are large enough to show the group names. */
  hasTitles: boolean
}

export interface Member {
  key: string
  group: string
  name?: string
}

const TITLE_PX = 20
const MAX_CELL_PX = 110
const MAX_RADIUS_PX = 22
/** The minimum cell size that leaves room for a name below the spot. */
const MIN_NAMED_PX = 48
const MIN_TITLED_PX = 56

const byName = (a: Member, b: Member): number =>
  (a.name ?? '').localeCompare(b.name ?? '', 'en', { numeric: true }) || (a.key < b.key ? -1 : 1)

/** Computes the layout. The same members always get the same positions, regardless of their order. */
export function layOutMap(members: readonly Member[], width: number, height: number): Places {
  const groups = [...Map.groupBy(members, (one) => one.group)].sort(([a], [b]) => (a < b ? -1 : 1))
  const root = hierarchy<{ name: string; keys: string[]; children?: { name: string; keys: string[] }[] }>({
    name: '',
    keys: [],
    children: groups.map(([name, some]) => ({ name, keys: some.toSorted(byName).map((one) => one.key) }))
  }).sum(({ keys }) => keys.length)
  const tiles = treemap<typeof root.data>()
    .size([width, height])
    .paddingInner(groups.length > 60 ? 3 : 8)
    .round(true)(root)
  const fields = groups.length === 0 ? [] : tiles.leaves()
  const hasTitles = fields.every((one) => one.x1 - one.x0 >= MIN_TITLED_PX && one.y1 - one.y0 >= MIN_TITLED_PX)
  const roomOf = ({ x0, x1, y0, y1 }: (typeof fields)[number]) => ({
    left: x0 + 4,
    top: y0 + 4 + (hasTitles ? TITLE_PX : 0),
    width: Math.max(1, x1 - x0 - 8),
    height: Math.max(1, y1 - y0 - 8 - (hasTitles ? TITLE_PX : 0))
  })
  const cell = Math.min(MAX_CELL_PX, ...fields.map((one) => cellOf(one.data.keys.length, roomOf(one))))
  const hasNames = cell >= MIN_NAMED_PX
  const spots = fields.flatMap((one) => spotsIn(one.data.keys, roomOf(one), cell))
  return {
    fields: fields.map(({ x0, x1, y0, y1, data }) => ({
      name: data.name,
      left: x0,
      top: y0,
      width: x1 - x0,
      height: y1 - y0
    })),
    spots,
    radius: Math.min(MAX_RADIUS_PX, cell * (hasNames ? 0.22 : 0.36)),
    nameWidth: hasNames ? cell - 6 : 0,
    hasTitles
  }
}

/** Returns the largest cell size at which `count` cells fit into the given area. */
function cellOf(count: number, { width, height }: Room): number {
  let widest = 0
  for (let columns = 1; columns <= count; columns++)
    widest = Math.max(widest, Math.min(width / columns, height / Math.ceil(count / columns)))
  return widest
}

/** Arranges spots in rows, centred in the field. */
function spotsIn(keys: readonly string[], { left, top, width, height }: Room, cell: number): Spot[] {
  const most = Math.max(1, Math.floor(width / cell + 1e-6))
  // Prefer a square to one long row.
  const columns = Math.min(
    most,
    Math.max(Math.ceil(Math.sqrt(keys.length)), Math.ceil(keys.length / Math.max(1, Math.floor(height / cell + 1e-6))))
  )
  const rows = Math.ceil(keys.length / columns)
  const startX = left + (width - columns * cell) / 2
  const startY = top + (height - rows * cell) / 2
  return keys.map((key, index) => ({
    key,
    x: startX + ((index % columns) + 0.5) * cell,
    y: startY + (Math.floor(index / columns) + 0.5) * cell
  }))
}
