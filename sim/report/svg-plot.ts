/**
 * Renders plots as static SVG. It uses d3-scale and d3-shape, which need no DOM. The output needs no scripts or web
 * fonts, so it can be embedded in a report or in the docs, or be used as a standalone file.
 */
import { scaleLinear, scaleLog } from 'd3-scale'
import {
  area,
  curveStepAfter,
  line,
  stack,
  symbol,
  symbolCircle,
  symbolDiamond,
  symbolSquare,
  symbolTriangle
} from 'd3-shape'

/** The widths of a plot in pixels. Text has the same size in both, so that it can be read on a phone. */
const WIDE = 640
export const NARROW = 340
/** The height of a plot whose title and legend have one row each. */
const HEIGHT = 300
const MARGIN = { top: 40, right: 16, bottom: 40, left: 64 }
const LEGEND_ROW = 16
/** Based on the Okabe-Ito palette, whose colours are distinguishable for colour-blind readers. */
const COLOURS = [
  '#0072b2',
  '#e69f00',
  '#009e73',
  '#d55e00',
  '#cc79a7',
  '#56b4e9',
  '#8c8c00',
  '#444444',
  '#7a5195',
  '#a05d2b'
]

/** Markers tell the lines apart in print without colours. */
const MARKERS = [symbolCircle, symbolSquare, symbolTriangle, symbolDiamond]
/** The distance in pixels between the markers of different lines at the same value, whose bars would otherwise hide each other. */
const DODGE = 14

export type XY = readonly [x: number, y: number]

export interface Line {
  name: string
  points: readonly XY[]
  /** For each point, the values that it summarises. They are drawn as dots and a bar, and the point as a marker. */
  samples?: readonly (readonly number[])[]
  /** A shaded range around a step line. */
  band?: readonly (readonly [x: number, least: number, most: number])[]
}

export interface Axis {
  label: string
  format?: (value: number) => string
  /** Whether the values are milliseconds. If so, ticks are placed at round durations. */
  time?: boolean
  log?: boolean
  /** The positions of the ticks. @default round numbers */
  ticks?: readonly number[]
  /** Whether the vertical axis starts at the smallest value instead of at 0. */
  isTight?: boolean
  /** The value of the unit that the label of a vertical axis names. @default 1 */
  unit?: number
  /** Whether the values have no order, so that no line may join them. */
  isCategorical?: boolean
}

export interface Plot {
  /** The name that is used for the plot's file and in links. */
  name: string
  title: string
  /** One sentence that explains what the plot shows. */
  caption: string
  /** Lines of text below the axis, which are part of the picture. */
  notes?: readonly string[]
  x: Axis
  y: Axis
  lines: readonly Line[]
  /** Whether to draw stacked areas. All series must then have the same x values. */
  stacked?: boolean
  /** Whether to draw a step line, where each value holds until the next point. */
  steps?: boolean
}

export const escapeXml = (text: string): string => text.replace(/[&<>"']/g, (sign) => `&#${sign.charCodeAt(0)};`)

/** The width of a picture, and the upper and lower edge of the area with the data. */
interface Frame {
  width: number
  top: number
  bottom: number
}

interface Scale {
  (value: number): number
  ticks(count: number): number[]
  domain(): number[]
}

/** Returns all points that the axes have to include. */
const listExtremes = ({ points, samples = [], band = [] }: Line): XY[] => [
  ...points,
  ...samples.flatMap((values, at) => [Math.min(...values), Math.max(...values)].map((y): XY => [points[at]![0], y])),
  ...band.map(([x, , most]): XY => [x, most])
]

function xScale({ x, lines }: Plot, { width }: Frame): Scale {
  const values = [...lines.flatMap(listExtremes).map(([one]) => one), ...(x.ticks ?? [])].filter(
    (one) => x.log !== true || one > 0
  )
  const least = Math.min(...values)
  const most = Math.max(...values)
  const forMarkers = lines[0]?.samples === undefined ? 0 : 16 + (lines.length * DODGE) / 2
  const padding = x.isCategorical === true ? (width - MARGIN.left - MARGIN.right) / (most - least + 1) / 2 : forMarkers
  const range = [MARGIN.left + padding, width - MARGIN.right - padding]
  if (x.log === true)
    return scaleLog()
      .domain([least, Math.max(most, least * 10)])
      .range(range)
  return scaleLinear()
    .domain([least, most === least ? least + 1 : most])
    .range(range)
}

function yScale({ lines, stacked = false, y: { isTight = false, unit = 1, ticks = [] } }: Plot, frame: Frame): Scale {
  const values = lines.flatMap(listExtremes).map(([, y]) => y)
  const most = stacked
    ? Math.max(
        ...(lines[0]?.points ?? []).map((_, index) => lines.reduce((sum, { points }) => sum + points[index]![1], 0))
      )
    : Math.max(...values, ...ticks)
  const least = isTight ? Math.min(...values) : 0
  const inUnits = scaleLinear()
    .domain([least === most ? 0 : least / unit, most > 0 ? most / unit : 1])
    .nice(5)
    .range([frame.bottom, frame.top])
  return Object.assign((value: number) => inUnits(value / unit), {
    ticks: (count: number) => inUnits.ticks(count).map((tick) => tick * unit),
    domain: () => inUnits.domain().map((end) => end * unit)
  })
}

const SECOND = 1000
const MINUTE = 60 * SECOND
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR
const decades = [1, 10, 100, SECOND, 10 * SECOND, MINUTE, 10 * MINUTE, HOUR, 10 * HOUR, 4 * DAY, 40 * DAY]
const steps = [
  ...[1, 2, 5, 10, 20, 50, 100, 200, 500],
  ...[1, 2, 5, 10, 15, 30].map((count) => count * SECOND),
  ...[1, 2, 5, 10, 15, 30].map((count) => count * MINUTE),
  ...[1, 2, 3, 6, 12].map((count) => count * HOUR),
  ...[1, 2, 7, 14, 30, 90, 365].map((count) => count * DAY)
]
const MOST_TICKS = 8

/** Chooses the ticks of an axis. For times, d3's decimal ticks would give labels such as 1.67 min and 3.33 min. */
function ticksOf(scale: Scale, count: number, { time = false, log = false, ticks }: Axis): number[] {
  if (ticks !== undefined) return [...ticks]
  const [least = 0, most = 0] = scale.domain()
  if (!time) {
    if (!log) return scale.ticks(count)
    // On a logarithmic axis, the ticks near the end of a decade are so close together that their labels would overlap.
    const leading = most / least > 1000 ? [1] : [1, 2, 5]
    return scale.ticks(count).filter((one) => leading.includes(Number(one.toExponential(0)[0])))
  }
  if (log) {
    const within = (all: readonly number[]) => all.filter((one) => one >= least && one <= most)
    return within(decades).length > 2 ? within(decades) : within(steps)
  }
  const step = steps.find((one) => (most - least) / one <= MOST_TICKS) ?? DAY * 365
  const first = Math.ceil(least / step)
  return Array.from({ length: Math.floor(most / step) - first + 1 }, (_, index) => (first + index) * step)
}

/** The approximate width of a character in pixels. */
const LETTER = 6.2

const plain = (value: number): string => value.toLocaleString('en', { maximumFractionDigits: 5 })

function axes({ x, y }: Plot, toX: Scale, toY: Scale, { width, top, bottom }: Frame): string {
  const across = ticksOf(toY, 5, y).map((value) => {
    const at = toY(value).toFixed(1)
    return `<line x1="${MARGIN.left}" x2="${width - MARGIN.right}" y1="${at}" y2="${at}" stroke="#e4e4e4"/><text x="${MARGIN.left - 8}" y="${at}" dy="0.32em" text-anchor="end">${escapeXml((y.format ?? plain)(value / (y.unit ?? 1)))}</text>`
  })
  let free = 0
  const along = ticksOf(toX, 7, x).map((value) => {
    const at = toX(value).toFixed(1)
    const text = (x.format ?? plain)(value)
    const half = (text.length * LETTER) / 2
    const isFree = toX(value) - half >= free
    if (isFree) free = toX(value) + half + LETTER
    const label = `<text x="${Math.min(toX(value), width - half - 2).toFixed(1)}" y="${bottom + 16}" text-anchor="middle">${escapeXml(text)}</text>`
    return `<line x1="${at}" x2="${at}" y1="${bottom}" y2="${bottom + 4}" stroke="#888"/>${isFree ? label : ''}`
  })
  return [
    ...across,
    ...along,
    `<line x1="${MARGIN.left}" x2="${width - MARGIN.right}" y1="${bottom}" y2="${bottom}" stroke="#888"/>`,
    `<text x="${(MARGIN.left + width - MARGIN.right) / 2}" y="${bottom + MARGIN.bottom - 6}" text-anchor="middle">${escapeXml(x.label)}</text>`,
    `<text transform="translate(14 ${(top + bottom) / 2}) rotate(-90)" text-anchor="middle">${escapeXml(y.label)}</text>`
  ].join('')
}

const marker = (index: number, x: number, y: number): string =>
  `<path transform="translate(${x.toFixed(1)} ${y.toFixed(1)})" d="${symbol(MARKERS[index % MARKERS.length], 36)()}" fill="${COLOURS[index % COLOURS.length]}"/>`

/** Draws a line whose points summarise samples. */
function drawSamples({ lines, x: axis }: Plot, index: number, toX: Scale, toY: Scale): string {
  const { points, samples = [] } = lines[index]!
  const colour = COLOURS[index % COLOURS.length]
  const placed = points.map(([x, y]): [number, number] => [toX(x) + (index - (lines.length - 1) / 2) * DODGE, toY(y)])
  const marks = placed.map(([x, y], at) => {
    const heights = samples[at]!.map((value) => Number(toY(value).toFixed(1)))
    if (heights.length === 1) return marker(index, x, y)
    const bar = `<path d="M${(x - 4).toFixed(1)},${Math.min(...heights)}h8h-4V${Math.max(...heights)}h-4h8" fill="none" stroke="${colour}"/>`
    const dots = [...new Set(heights)].map((one) => `<circle cx="${(x + 7).toFixed(1)}" cy="${one}" r="1.7"/>`)
    return `${bar}<g fill="${colour}" fill-opacity="0.5">${dots.join('')}</g>${marker(index, x, y)}`
  })
  const joined = `<path d="${line().digits(1)(placed)}" fill="none" stroke="${colour}" stroke-width="1.5"/>`
  return (axis.isCategorical === true ? '' : joined) + marks.join('')
}

function drawBands({ lines }: Plot, toX: Scale, toY: Scale): string[] {
  const shape = area<readonly [number, number, number]>()
    .x(([x]) => toX(x))
    .y0(([, least]) => toY(least))
    .y1(([, , most]) => toY(most))
    .curve(curveStepAfter)
    .digits(1)
  // Overlapping bands blend, so the more there are, the paler each one is. Its outline keeps its colour.
  const opacity = Math.min(0.2, 0.3 / lines.length).toFixed(2)
  return lines.flatMap(({ band = [] }, index) => {
    if (band.length === 0) return []
    const colour = COLOURS[index % COLOURS.length]
    return `<path d="${shape(band)}" fill="${colour}" fill-opacity="${opacity}" stroke="${colour}" stroke-width="0.4"/>`
  })
}

/** Lays out the legend, wrapping to a new row at the right edge. */
function legend(lines: readonly Line[], start: number, end: number, top: number): { text: string; rows: number } {
  let left = start
  let row = 0
  const items = lines.map(({ name, samples }, index) => {
    if (name === '') return ''
    const width = 32 + name.length * LETTER
    if (left + width > end && left > start) [left, row] = [start, row + 1]
    const x = left
    const y = top + row * LEGEND_ROW
    const texts = wrap(name, (end - start - 14) / (0.9 * LETTER))
    left += width
    row += texts.length - 1
    const square = `<rect x="${x.toFixed(1)}" y="${y}" width="10" height="10" fill="${COLOURS[index % COLOURS.length]}"/>`
    const written = texts.map(
      (text, at) => `<text x="${(x + 14).toFixed(1)}" y="${y + 9 + at * LEGEND_ROW}">${escapeXml(text)}</text>`
    )
    return (samples === undefined ? square : marker(index, x + 5, y + 5)) + written.join('')
  })
  return { text: items.join(''), rows: row + 1 }
}

function shapes(plot: Plot, toX: Scale, toY: Scale): string {
  const { lines, stacked = false, steps = false } = plot
  if (lines[0]?.samples !== undefined) return lines.map((_, index) => drawSamples(plot, index, toX, toY)).join('')
  if (stacked) {
    const rows = (lines[0]?.points ?? []).map(([x], index) => ({
      x,
      values: lines.map(({ points }) => points[index]![1])
    }))
    const layers = stack<{ x: number; values: number[] }, number>()
      .keys(lines.keys())
      .value(({ values }, key) => values[key]!)(rows)
    const shape = area<(typeof layers)[number][number]>()
      .x((point) => toX(point.data.x))
      .y0(([low]) => toY(low))
      .y1(([, high]) => toY(high))
      .curve(curveStepAfter)
      .digits(1)
    return layers
      .map((layer, index) => `<path d="${shape(layer) ?? ''}" fill="${COLOURS[index % COLOURS.length]}"/>`)
      .join('')
  }
  const shape = line<XY>()
    .x(([x]) => toX(x))
    .y(([, y]) => toY(y))
    .digits(1)
  if (steps) shape.curve(curveStepAfter)
  const drawable = (points: readonly XY[]) => points.filter(([x]) => plot.x.log !== true || x > 0)
  return lines
    .map(
      ({ points }, index) =>
        `<path d="${shape(drawable(points)) ?? ''}" fill="none" stroke="${COLOURS[index % COLOURS.length]}" stroke-width="2" stroke-linejoin="round"/>`
    )
    .join('')
}

/** Breaks a text at spaces into rows of at most this many characters. */
const wrap = (text: string, length: number): string[] =>
  text.match(new RegExp(`\\S.{0,${Math.floor(length) - 1}}(?=\\s|$)|\\S+`, 'g')) ?? []

/** Renders a plot as a standalone SVG element. */
export function renderSvg(plot: Plot, width = WIDE): string {
  const start = width < WIDE ? 4 : MARGIN.left
  const title = wrap(plot.title, (width - start) / (1.25 * LETTER))
  const notes = (plot.notes ?? []).flatMap((note) => wrap(note, (width - start) / (0.85 * LETTER)))
  const { text, rows } = legend(plot.lines, start, width - MARGIN.right, 12 + title.length * LEGEND_ROW)
  const added = (title.length + rows - 2) * LEGEND_ROW
  const frame = { width, top: MARGIN.top + LEGEND_ROW + added, bottom: HEIGHT - MARGIN.bottom + added }
  const height = HEIGHT + added + notes.length * LEGEND_ROW
  const toX = xScale(plot, frame)
  const toY = yScale(plot, frame)
  const write = (texts: readonly string[], top: number, style: string): string[] =>
    texts.map((one, row) => `<text x="${start}" y="${top + row * LEGEND_ROW}" ${style}>${escapeXml(one)}</text>`)
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${width} ${height}" font-family="system-ui, sans-serif" font-size="11" fill="#333" role="img" aria-label="${escapeXml(plot.title)}">`,
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    ...write(title, 16, 'font-size="13" font-weight="600"'),
    text,
    axes(plot, toX, toY, frame),
    ...drawBands(plot, toX, toY),
    shapes(plot, toX, toY),
    ...write(notes, HEIGHT + added + 11, 'font-size="10" fill="#666"'),
    '</svg>'
  ].join('\n')
}
