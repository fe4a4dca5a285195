/** A map of the peers by group, coloured by version, with lines to this peer's neighbours. The peer table shows the same data as text. */

import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import { formatCount, shortPeer } from '../../../../src/format.ts'
import { isOffAsAllowed } from '../../status/report/absent-hosts.ts'
import { nameOf } from '../../status/report/peer-status.ts'
import { painted, useTheme, useWidth } from './colours.ts'
import { layOutMap, type Places, type Spot } from './map-layout.ts'
import { Card } from './parts.tsx'
import { peers, type Row } from './status-summary.ts'

const HEIGHT_PX = 300
const TURN = 2 * Math.PI

interface MapProps {
  rows: readonly Row[]
  neighbours: readonly string[]
  /** The number of peers in the whole fleet, which is an estimate for large fleets. */
  all: number
}

export function FleetMap({ rows, neighbours, all }: MapProps) {
  const place = useRef<HTMLDivElement>(null)
  const canvas = useRef<HTMLCanvasElement>(null)
  const width = useWidth(place)
  useTheme()
  const [pointed, point] = useState<Spot | undefined>(undefined)
  const living = rows.filter((row) => row.standing !== 'left')
  const members = living.map(({ key, peer }) => ({ key, group: peer.group ?? '', name: peer.name ?? '' }))
  // Positions depend only on the members, so no peer moves during an upgrade.
  const membersKey = JSON.stringify(members)
  const places = useMemo(() => layOutMap(members, Math.max(1, width), HEIGHT_PX), [membersKey, width])
  const now = new Map(living.map((row) => [row.key, row]))

  useEffect(() => {
    if (canvas.current !== null && width > 0) paint(canvas.current, { places, now, neighbours, width })
  })

  const groups = new Set(living.map((row) => row.peer.group)).size
  const known = living.length
  const lost = living.filter((one) => one.peer.missed).length
  const summary = `${all > known ? `${known.toLocaleString('en')} of about ${peers(all)}` : peers(known)} in ${formatCount(groups, 'group')}`
  const row = now.get(pointed?.key ?? '')
  return (
    <Card
      id="map"
      title="Map"
      note={`${summary}; lines lead to neighbours${lost === 0 ? '' : `; ✕ marks ${peers(lost)} that cannot be reached`}`}
    >
      <div ref={place} class="map">
        <canvas
          ref={canvas}
          role="img"
          aria-label={`Map of ${summary}; the table of peers has the same data`}
          onPointerMove={({ offsetX, offsetY }) => point(at(places, offsetX, offsetY))}
          onPointerLeave={() => point(undefined)}
        />
        {row !== undefined && pointed !== undefined && (
          <p
            class="tip"
            aria-hidden="true"
            style={{
              left: `${Math.max(0, Math.min(pointed.x, width - 220))}px`,
              top: `${pointed.y + places.radius + 6}px`
            }}
          >
            <b>{nameOf(row.peer)}</b> version {row.version}
            {row.target > 0 && ` → ${row.target}`}
            <span>{row.activity.text}</span>
          </p>
        )}
      </div>
    </Card>
  )
}

/** The peer under the pointer. */
const at = ({ spots, radius }: Places, x: number, y: number): Spot | undefined =>
  spots.find((one) => Math.hypot(one.x - x, one.y - y) <= radius + 2)

interface Painting {
  places: Places
  now: ReadonlyMap<string, Row>
  neighbours: readonly string[]
  width: number
}

function paint(canvas: HTMLCanvasElement, { places, now, neighbours, width }: Painting): void {
  const ratio = devicePixelRatio
  canvas.width = width * ratio
  canvas.height = HEIGHT_PX * ratio
  canvas.style.width = `${width}px`
  canvas.style.height = `${HEIGHT_PX}px`
  const brush = canvas.getContext('2d')!
  brush.scale(ratio, ratio)
  paintFields(brush, places)
  paintLinks(brush, places, now, neighbours)
  for (const one of places.spots) {
    const row = now.get(one.key)
    if (row === undefined) continue
    if (row.peer.missed) paintUnreachable(brush, one, places.radius, row)
    else paintPeer(brush, one, places.radius, row)
    if (places.nameWidth > 0) paintName(brush, one, places, row)
  }
}

function paintFields(brush: CanvasRenderingContext2D, { fields, hasTitles }: Places): void {
  brush.font = '12px system-ui, sans-serif'
  for (const { name, left, top, width, height } of fields) {
    brush.beginPath()
    brush.roundRect(left, top, width, height, Math.min(10, width / 4))
    brush.fillStyle = painted('--ground')
    brush.fill()
    if (!hasTitles) continue
    brush.fillStyle = painted('--quiet')
    brush.fillText(name || 'no group', left + 10, top + 18, width - 16)
  }
}

function paintLinks(
  brush: CanvasRenderingContext2D,
  { spots }: Places,
  now: ReadonlyMap<string, Row>,
  neighbours: readonly string[]
): void {
  const linked = new Set(neighbours)
  const self = spots.find((one) => now.get(one.key)?.peer.self === true)
  if (self === undefined) return
  brush.strokeStyle = painted('--link')
  brush.lineWidth = 1
  for (const one of spots) {
    if (!linked.has(now.get(one.key)?.peer.peer ?? '')) continue
    const acrossX = one.x - self.x
    const acrossY = one.y - self.y
    brush.beginPath()
    brush.moveTo(self.x, self.y)
    // Draw curves, because straight lines through a row of peers would overlap.
    brush.quadraticCurveTo(self.x + acrossX / 2 + acrossY * 0.15, self.y + acrossY / 2 - acrossX * 0.15, one.x, one.y)
    brush.stroke()
  }
}

function paintName(
  brush: CanvasRenderingContext2D,
  { x, y }: Spot,
  { radius, nameWidth }: Places,
  { peer }: Row
): void {
  brush.textAlign = 'center'
  brush.fillStyle = painted(peer.missed ? colourOfAbsent(peer) : '--text')
  let name = peer.name ?? shortPeer(peer.peer)
  // Truncate the start of the name, because host names usually differ at the end.
  while (name.length > 2 && brush.measureText(name).width > nameWidth) name = `…${name.slice(2)}`
  brush.fillText(name, x, y + radius + 17)
}

/** Draws a crossed-out circle. It has no version colour, because the peer's current version is unknown. */
function paintUnreachable(brush: CanvasRenderingContext2D, { x, y }: Spot, radius: number, { peer }: Row): void {
  const arm = radius / 2
  brush.beginPath()
  brush.arc(x, y, radius, 0, TURN)
  for (const side of [arm, -arm]) {
    brush.moveTo(x - side, y - arm)
    brush.lineTo(x + side, y + arm)
  }
  brush.strokeStyle = painted(colourOfAbsent(peer))
  brush.lineWidth = Math.min(2.5, radius / 3)
  brush.stroke()
}

const colourOfAbsent = (peer: Row['peer']): string => (isOffAsAllowed(peer) ? '--quiet' : '--wrong')

/** Draws a disc in the current version's colour, with the target version's colour inside. This peer and peers with problems get a ring. */
function paintPeer(
  brush: CanvasRenderingContext2D,
  { x, y }: Spot,
  radius: number,
  { version, target, standing, peer: { self } }: Row
): void {
  const circle = (reach: number): void => {
    brush.beginPath()
    brush.arc(x, y, reach, 0, TURN)
  }
  circle(radius)
  brush.fillStyle = painted(version)
  brush.fill()
  if (target > 0) {
    circle(radius * (standing === 'moving' ? 0.7 : 0.4))
    brush.fillStyle = painted(target)
    brush.fill()
  }
  if (!self && standing !== 'trouble') return
  circle(radius + 2.5)
  brush.strokeStyle = painted(standing === 'trouble' ? '--wrong' : '--text')
  brush.lineWidth = standing === 'trouble' ? 3 : 1.5
  brush.stroke()
}
