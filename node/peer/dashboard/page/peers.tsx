/** The table of peers, with the reasons why they wait. Peers with problems come first. */
import { useState } from 'preact/hooks'
import { listClientAddresses } from '../../status/report/client-addresses.ts'
import { describeStatesOf } from '../../status/report/earlier-state-status.ts'
import { describeWorker, listWorkers, nameOf } from '../../status/report/peer-status.ts'
import type { Status } from '../../status/report/status.ts'
import { figureOf } from '../../status/rollout/rollout-activity.ts'
import { Ago, Card, Fix, Version } from './parts.tsx'
import { type Row, shortHash } from './status-summary.ts'

const PAGE = 50
/** A table with at most this many rows needs no search box. */
const FEW = 8

interface TableProps {
  status: Status
  now: number
  several: boolean
}

export function Peers({ status, rows, now, several }: TableProps & { rows: readonly Row[] }) {
  const [query, setQuery] = useState('')
  const [most, setMost] = useState(PAGE)
  const found = rows.length <= FEW ? rows : rows.filter((row) => matches(row, query))
  const shown = found.slice(0, most)
  return (
    <Card id="peers" title="Peers">
      {rows.length > FEW && (
        <label class="seek">
          <span>Search by peer, group or reason</span>
          <input type="search" value={query} onInput={(event) => setQuery(event.currentTarget.value)} />
        </label>
      )}
      <table class="peers">
        <thead>
          <tr>
            <th scope="col">Peer</th>
            <th scope="col">Group</th>
            {several && <th scope="col">Service</th>}
            <th scope="col">Version</th>
            <th scope="col">State</th>
            <th scope="col">Calls</th>
            <th scope="col">Since</th>
          </tr>
        </thead>
        {shown.map((row) => (
          <PeerRow key={row.key} status={status} row={row} now={now} several={several} />
        ))}
      </table>
      {found.length === 0 && <p class="quiet">No peer matches.</p>}
      {found.length > shown.length && (
        <button type="button" onClick={() => setMost(most + 4 * PAGE)}>
          Show more of {found.length.toLocaleString('en')}
        </button>
      )}
    </Card>
  )
}

/** Whether a row has every word of a query. A keyboard has no ellipsis, so three dots stand for the one in a peer's name. */
function matches({ peer, object, phase, activity, reason }: Row, query: string): boolean {
  const labels = Object.entries(peer.labels).map((one) => one.join('='))
  const text = [nameOf(peer), peer.peer, peer.group, object, phase, activity.text, reason, ...labels]
    .join(' ')
    .toLowerCase()
  const words = query.toLowerCase().replaceAll('...', '…').split(/\s+/)
  return words.every((word) => text.includes(word))
}

function PeerRow({ status, row, now, several }: TableProps & { row: Row }) {
  const [isOpen, open] = useState(false)
  const { peer, object, version, target, standing, activity, sinceMs } = row
  // The last rate of an unreachable peer says nothing about the present.
  const perSecond = peer.missed ? undefined : peer.traffic[object]?.perSecond
  const figure = figureOf(activity, now)
  return (
    <tbody class={standing}>
      <tr>
        <th scope="row">
          <button type="button" class="plain" aria-expanded={isOpen} onClick={() => open(!isOpen)}>
            {nameOf(peer)}
          </button>
          {peer.self && <span class="self">this peer</span>}
        </th>
        <td data-label="group">{peer.group ?? '–'}</td>
        {several && <td data-label="service">{object}</td>}
        <td data-label="version">
          <Version version={version} target={target} />
        </td>
        <td class="why">
          <b>{activity.text}</b>
          {figure !== undefined && <span class="quiet"> · {figure}</span>}
          {(peer.missed ? [] : listWorkers(peer, object)).map((worker) => (
            <div key={worker.name} class="quiet">
              worker {worker.name}: {describeWorker(worker)}
            </div>
          ))}
        </td>
        <td data-label="calls">{perSecond === undefined ? '' : `${perSecond.toLocaleString('en')}/s`}</td>
        <td data-label="since">{sinceMs === null ? '' : <Ago at={sinceMs} now={now} />}</td>
      </tr>
      {isOpen && <Details status={status} row={row} columns={several ? 7 : 6} />}
    </tbody>
  )
}

function Details({ status, row, columns }: { status: Status; row: Row; columns: number }) {
  const { peer, object, served, remedy, phase, reason } = row
  const listeners = listClientAddresses(peer, status).filter((one) => one.object === object)
  const labels = Object.entries(peer.labels).map((one) => one.join('='))
  const states = describeStatesOf(peer, object)
  return (
    <tr class="details">
      <td colSpan={columns}>
        <dl>
          <dt>Peer</dt>
          <dd>
            <code>{peer.peer}</code>
          </dd>
          <dt>Phase</dt>
          <dd>{reason === '' ? phase : `${phase}: ${reason}`}</dd>
          <dt>Serves</dt>
          <dd>{served[0] === served[1] ? `version ${served[0]}` : `versions ${served[0]} to ${served[1]}`}</dd>
          <dt>Newest known</dt>
          <dd>
            version {peer.head.version} ({shortHash(peer.head.hash)})
          </dd>
          {states.length > 0 && (
            <>
              <dt>Earlier states</dt>
              <dd>
                {states.map((state, at) => (
                  <div key={at}>{state}</div>
                ))}
              </dd>
            </>
          )}
          {labels.length > 0 && (
            <>
              <dt>Labels</dt>
              <dd>{labels.join(', ')}</dd>
            </>
          )}
          {listeners.length > 0 && (
            <>
              <dt>Service address</dt>
              <dd>
                {listeners.map(({ address }) => (
                  <code key={address}>{address}</code>
                ))}
              </dd>
            </>
          )}
          <dt>Peer address</dt>
          <dd>
            {peer.addresses.map((address) => (
              <code key={address}>{address}</code>
            ))}
          </dd>
          {remedy.length > 0 && (
            <>
              <dt>To do</dt>
              <dd>
                <Fix remedy={remedy} />
              </dd>
            </>
          )}
        </dl>
      </td>
    </tr>
  )
}
