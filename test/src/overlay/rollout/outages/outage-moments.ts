/** The moments of an upgrade and of a turn at which `outages-0.3.0.json` has recorded the disk of a core of release 0.3.0. */
import type { HostCommandName } from '../../../../../src/overlay/protocol/events.ts'
import { ClusterMember } from '../cluster-member.ts'
import { crash, orderChecked, request } from '../turn-steps.ts'

type Step = HostCommandName | ((member: ClusterMember) => unknown)

const DRAINS = { beforeStop: true, afterAbort: true } as const
const probe = (member: ClusterMember) => member.probe(true)

function beginUpgrade(member: ClusterMember): void {
  member.release(DRAINS)
  member.prepare()
  member.answer('warm')
}

const COURSES: Record<string, Step[]> = {
  upgrade: [
    beginUpgrade,
    'hand-over',
    'drain',
    'transform',
    'prove',
    (one) => one.answerAll('serve', 'clean'),
    probe,
    crash
  ],
  restart: [orderChecked, 'hand-over', 'drain'],
  maintenance: [request, 'hand-over', (one) => request(one, null), 'after-abort']
}

export const MOMENTS = Object.entries(COURSES).flatMap(([course, steps]) =>
  steps.map((_, last) => ({
    name: `${course}, step ${last + 1}`,
    reach(): ClusterMember {
      const member = new ClusterMember(DRAINS)
      member.minReady = { firstMs: 60_000, othersMs: 5_000 }
      for (const step of steps.slice(0, last + 1))
        if (typeof step === 'string') member.answer(step)
        else step(member)
      return member
    }
  }))
)
