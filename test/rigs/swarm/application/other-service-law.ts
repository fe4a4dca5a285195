/**
 * Law 11: deploying another service changes no release that a host ends on, and no target of a rollback. One history is played with
 * and without the other service, and the two runs are compared after each step. Version numbers differ between the runs, so a release
 * is named by its place among the versions of the application.
 */
import { OBJECT } from './chronicle.ts'
import type { ApplicationSite } from './site.ts'

/** For each host and each rollback, the release whose code it has. */
export type Endings = ReadonlyMap<string, string>

export function readEndings({ chronicle, running, packed }: ApplicationSite): Endings {
  const nameOf = (version: number): string => `release ${chronicle.releases.indexOf(chronicle.get(version)!) + 1}`
  const codeOf = (version = 0): string => (version === 0 ? 'nothing' : nameOf(chronicle.get(version)!.origin))
  const endings = new Map([['the newest version has', codeOf(chronicle.releases.at(-1)?.version)]])
  for (const { version } of chronicle.releases)
    endings.set(`the rollback of ${nameOf(version)} restores`, codeOf(packed.get(version)?.rollback?.restores))
  // A crashing service may be down at this moment.
  for (const { id, index, host } of running)
    endings.set(`${id} ends on`, codeOf(host.servedVersion(OBJECT) || chronicle.installed.get(index)))
  return endings
}

/** Whether an abort has had a later release within its reach, which another service would have ended. */
function dependsOnReach({ chronicle }: ApplicationSite): boolean {
  return chronicle.releases.some((one) => !chronicle.isOrdered('abort', one) && chronicle.buildsOnAborted(one))
}

export function judgeEndings(site: ApplicationSite, alone: Endings): void {
  const { journal } = site
  if (dependsOnReach(site)) return
  meetPremises(site)
  for (const [subject, code] of readEndings(site))
    if (alone.get(subject) !== code)
      journal.report('law 11', `${subject} ${code}, but ${alone.get(subject)} without the other service`)
}

function meetPremises({ chronicle, journal }: ApplicationSite): void {
  for (const [at, release] of chronicle.releases.entries()) {
    const previous = chronicle.releases[at - 1]
    if (previous === undefined || previous.version === release.version - 1) continue
    journal.meet('law 11: another service is deployed between two versions')
    if (release.origin !== release.version) journal.meet('law 11: another service is deployed before a rollback')
    else if (previous.withdrawnBy === release.version)
      journal.meet('law 11: another service is deployed before a correction')
  }
}
