/** Ships a release of Redmine that breaks only the creation of issues, and then its correction. */
import { setTimeout as delay } from 'node:timers/promises'
import { errorMessage } from '../../../../src/error-codes.ts'
import type { Checks } from '../../hosts/verdict.ts'
import type { Fleet } from '../fleet.ts'
import type { Http } from '../http.ts'
import type { Exit } from '../shell.ts'
import { SERVICE, type Site } from './life.ts'
import { API_KEY, issueHook, PROJECT, serviceFile } from './source.ts'

/** The failures stay below one percent of the requests, which the error rate would not show. */
const READS_PER_ISSUE = 120
const EARLIER_ISSUES = 20
const PAUSE_MS = 2_000
const WAITS_FOR_OPERATOR = 5

const createIssue = (host: Http): Promise<unknown> =>
  host.postJson(`/issues.json?key=${API_KEY}`, { issue: { project_id: PROJECT, subject: 'The printer is jammed' } })

/** Deploys while users work on every host. @returns why the creation of issues has failed */
async function deploy(
  site: Site,
  fleet: Fleet,
  release: 'faulty' | 'corrected'
): Promise<Exit & { failures: string[] }> {
  const files = { ...serviceFile(SERVICE, site.volume.onHosts, '1m'), ...issueHook(release === 'faulty') }
  site.repository.commit(`The ${release} release`, { ...files, 'public/release.txt': release })
  const failures: string[] = []
  let isDeploying = true
  const work = async (host: Http): Promise<void> => {
    while (isDeploying) {
      for (let read = 0; read < READS_PER_ISSUE; read++) await host.get('/favicon.ico')
      await createIssue(host).catch((error) => failures.push(errorMessage(error)))
      await delay(PAUSE_MS)
    }
  }
  const deploying = fleet.attempt('deploy', '--undo-on-failure', '--for', '15m').finally(() => {
    isDeploying = false
  })
  const [exit] = await Promise.all([deploying, ...site.listHosts().map(work)])
  return { ...exit, failures }
}

export async function breakIssues(site: Site, fleet: Fleet, checks: Checks): Promise<void> {
  const countServing = async (release: string): Promise<number> => {
    const served = await Promise.all(site.listHosts().map((host) => host.get('/release.txt')))
    return served.filter((one) => one === release).length
  }
  for (const host of site.listHosts()) for (let issue = 0; issue < EARLIER_ISSUES; issue++) await createIssue(host)
  const { code, output, failures } = await deploy(site, fleet, 'faulty')
  const [halt] = (await fleet.readStatus()).halts ?? []
  const isHalted = code === WAITS_FOR_OPERATOR && halt?.cause === 'route'
  checks.note(
    isHalted,
    `A release that breaks new issues: deploy exits with ${code} after ${failures.length} failures; ${halt?.text}`
  )
  checks.note(output.includes('stirp'), "deploy quotes Redmine's error")
  checks.note((await countServing('faulty')) === 1, 'Only the canary serves that release')
  const corrected = await deploy(site, fleet, 'corrected')
  checks.note(corrected.code === 0 && (await countServing('corrected')) === 2, 'Its correction reaches both hosts')
}
