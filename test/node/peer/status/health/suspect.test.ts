/** The laws of the suspect, on all small incidents (SPEC S63). */
import assert from 'node:assert/strict'
import { findSuspect, type HostSigns, type Incident } from '../../../../../node/peer/status/health/suspect.ts'

const SIGNS: Omit<HostSigns, 'version'>[] = [
  { symptom: undefined },
  { symptom: undefined, traffic: 'witness' },
  { symptom: 'down' },
  { symptom: 'crashing' },
  { symptom: 'worse' },
  { symptom: 'worse', hadWorked: true },
  { symptom: 'worse', isExplained: true },
  { symptom: 'worker', crashingWorker: 'steady' }
]
const at = (version: number): HostSigns[] => SIGNS.map((one) => ({ ...one, version }))
const FLEETS = at(2).flatMap((first) =>
  [...at(2), undefined].flatMap((second) =>
    [...at(1), undefined].map((old) => [first, second, old].filter((one) => one !== undefined))
  )
)
const INCIDENTS = (['on trial', 'good', 'faulty'] as const).flatMap((standing) =>
  FLEETS.map((hosts): Incident => ({ version: 2, standing, hosts, failed: [] }))
)

const listFailing = ({ hosts }: Incident, version: number) =>
  hosts.filter((one) => one.version === version && one.symptom !== undefined && !one.isExplained)

function assertLaw(applies: (incident: Incident) => boolean, allowed: (string | undefined)[], change = {}): void {
  const incidents = INCIDENTS.filter(applies)
  assert.ok(incidents.length > 0)
  for (const one of incidents)
    assert.ok(allowed.includes(findSuspect({ ...one, ...change })?.suspect), JSON.stringify(one))
}

describe('the suspect', () => {
  it('S63: is not the version unless one of its hosts fails without an explanation', () =>
    assertLaw((one) => listFailing(one, 2).length === 0, [undefined, 'host']))

  it('S63: is not something shared if a faulty version is the only one that fails', () =>
    assertLaw(
      (one) => one.standing === 'faulty' && one.hosts.every((host) => host.version === 2 || !host.symptom),
      [undefined, 'version', 'host']
    ))

  it('S63: is the version if all its hosts fail while an older one is a witness, even if it is good', () =>
    assertLaw(
      (one) => {
        const old = one.hosts.at(-1)!
        return old.version === 1 && old.traffic === 'witness' && listFailing(one, 2).length === one.hosts.length - 1
      },
      ['version']
    ))

  it('S63: is not a good version that crashes or fails on all hosts after it has worked', () =>
    assertLaw(
      ({ standing, hosts }) =>
        standing === 'good' && hosts.every(({ symptom, hadWorked }) => hadWorked || symptom === 'crashing'),
      ['shared']
    ))

  it('S63: is the run during which a version that is not faulty has begun to fail', () =>
    assertLaw((one) => one.standing !== 'faulty' && listFailing(one, 2).length > 0, ['migration'], {
      beganDuringRun: true
    }))

  it('S63: is not a good version that late hosts fail to install', () => {
    const failure = { version: 2, symptom: 'installation' } as const
    const incident = { version: 2, hosts: [at(2)[0]!], failed: [failure, failure], halt: 'rolled-back' } as const
    assert.equal(findSuspect({ ...incident, standing: 'good' })?.suspect, 'host')
    assert.equal(findSuspect({ ...incident, standing: 'faulty' })?.suspect, 'version')
  })
})
