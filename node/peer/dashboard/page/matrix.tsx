/** Shows how each method is served during the newest upgrade, both on peers that have upgraded and on peers that have not. */
import { useEffect, useState } from 'preact/hooks'
import { HTTP_METHOD } from '../../../../src/http-method.ts'
import { findVersion } from '../../../../src/upgrade/standing/evidence.ts'
import { FORM_METHODS } from '../../../../src/versions/form-methods.ts'
import { findLogged } from '../../status/report/logged-versions.ts'
import type { Status } from '../../status/report/status.ts'
import { readServiceEvidence } from '../../status/report/status-evidence.ts'
import type { ClassMatrix } from '../matrix-endpoint.ts'
import { FoldedCard, Version } from './parts.tsx'

type Cell = ClassMatrix['rows'][number]['before']

const CELLS: Record<Cell, [kind: string, words: string]> = {
  direct: ['ok', 'served'],
  intercepted: ['ok', 'served'],
  delegated: ['ok', 'via adapter'],
  'partly disallowed': ['refused', 'partly disallowed'],
  disallowed: ['refused', 'disallowed'],
  'not served': ['refused', 'not served'],
  missing: ['failed', 'missing']
}

/** Whether hosts have run the older version, and have run the newer one or still may. Hosts skip the releases that have failed. */
function isTaken(status: Status, { object, from, to }: ClassMatrix): boolean {
  const service = readServiceEvidence(status, object)
  const hasRun = (version: number): boolean => findVersion(service, version)?.mayBeServed === true
  return hasRun(from) && (hasRun(to) || findLogged(status, to)?.standing === 'on trial')
}

export function Matrix({ status }: { status: Status }) {
  const { head, log, calls } = status
  const [matrices, setMatrices] = useState<ClassMatrix[]>([])
  const [failure, setFailure] = useState('')
  useEffect(() => {
    fetch(`/api/matrix${location.search}`)
      .then((answer) => (answer.ok ? answer.json() : Promise.reject(new Error(`status ${answer.status}`))))
      .then(setMatrices)
      .then(() => setFailure(''))
      .catch((error: Error) => setFailure(error.message))
  }, [head.hash])
  const refused = (className: string, version: number, method: string): number =>
    calls
      .filter((one) => one.class === className && one.version === version && one.method === method)
      .reduce((sum, one) => sum + (one.outcome === 'Disallowed' ? one.count : 0), 0)
  // A removal does not change the upgrade log, so the peer still describes the methods of a removed service.
  const classes = log.at(-1)?.classes ?? []
  const shown = matrices
    .filter(({ object }) => !classes.some((one) => one.object === object && one.removed))
    .filter((one) => isTaken(status, one))
  if (shown.length === 0 && matrices.length > 0) return null
  return (
    <FoldedCard title="Methods during this upgrade" note="for callers of either version">
      {failure !== '' && <p class="wrong">The peer did not respond: {failure}</p>}
      {failure === '' && matrices.length === 0 && (
        <p class="quiet">The newest version does not upgrade any existing class.</p>
      )}
      {shown.map((one) => (
        <Methods key={one.object} matrix={one} refused={refused} />
      ))}
    </FoldedCard>
  )
}

interface MethodsProps {
  matrix: ClassMatrix
  refused(className: string, version: number, method: string): number
}

function Methods({ matrix: { object, from, to, rows }, refused }: MethodsProps) {
  // `pack` adds methods for its adapters to every class. No client can call them.
  const callable = rows.filter(({ method }) => !Object.hasOwn(FORM_METHODS, method))
  const methods = [...Map.groupBy(callable, (row) => row.method)].sort(([a], [b]) => a.localeCompare(b))
  return (
    <table class="matrix">
      <caption>{object}</caption>
      <thead>
        <tr>
          <th scope="col" rowSpan={2}>
            Method
          </th>
          {[from, to].map((version) => (
            <th key={version} scope="colgroup" colSpan={2}>
              called at <Version version={version} />
            </th>
          ))}
        </tr>
        <tr>
          {[from, to, from, to].map((running, index) => (
            <th key={`${running}${index}`} scope="col">
              peer on version {running}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {methods.map(([method, some]) => (
          <tr key={method}>
            <th scope="row">{method === HTTP_METHOD ? 'HTTP requests' : method}</th>
            {[from, to].flatMap((version) => {
              const row = some.find((one) => one.version === version)
              const count = row === undefined ? 0 : refused(row.className, version, method)
              return [
                <Served key={`${version}before`} cell={row?.before} refused={0} />,
                <Served key={`${version}after`} cell={row?.after} refused={count} />
              ]
            })}
          </tr>
        ))}
      </tbody>
    </table>
  )
}

/** @param refused the number of this peer's calls that were refused */
function Served({ cell, refused }: { cell: Cell | undefined; refused: number }) {
  if (cell === undefined) return <td />
  const [kind, words] = CELLS[cell]
  return (
    <td>
      <span class={kind}>{words}</span>
      {refused > 0 && <span class="refused">{refused.toLocaleString('en')} refused</span>}
    </td>
  )
}
