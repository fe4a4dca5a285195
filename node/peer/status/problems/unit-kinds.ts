/** The kinds of problems that a peer reports about servers that their own systemd units run. */

import { z } from 'zod'
import { ITS_HOST, option, step, system, upstart } from '../../../../src/remedy.ts'
import { unitNameSchema } from '../../../../src/schedule/markers.ts'
import { onItsHost } from '../remedies/peer-remedies.ts'
import { reportedKind } from './kind-definition.ts'

const UNIT = z.object({ unit: unitNameSchema })
const EXAMPLE = { unit: 'cart.service' }

export const UNIT_KINDS = {
  'unit-drift': reportedKind({
    title: "the installed version is not the fleet's",
    facts: UNIT,
    text: ({ subject }) => `${subject.object} is not installed as the fleet's version says`,
    remedy: ({ facts }) => [
      option('repair', 'if the change is intended', step('deploy a version that names what you want on all hosts')),
      option(
        'repair',
        'otherwise',
        step(`restore ${facts.unit} in the host's turn`, upstart`maintain -- COMMAND`, ITS_HOST),
        step('exclude its packages from unattended upgrades', null, ITS_HOST)
      )
    ],
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: EXAMPLE, detail: 'cart is 1.1 instead of 1.0' }
  }),
  'unit-stopped': reportedKind({
    title: 'a unit is stopped, and the peer did not stop it',
    facts: UNIT,
    text: ({ subject, facts }) => `${subject.object} counts as down, because ${facts.unit} was stopped on its host`,
    remedy: ({ facts }) =>
      onItsHost('start the unit, which the peer leaves stopped', system`systemctl start ${facts.unit}`),
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: EXAMPLE }
  }),
  'unit-no-rollback': reportedKind({
    title: 'the packages for a rollback cannot be installed',
    facts: UNIT,
    // Without a version, the problem is about the next upgrade, which has not been injected yet.
    text: ({ subject: { object, version } }) =>
      version === undefined
        ? `the installed packages of ${object} cannot be downloaded, so an upgrade of them would have no rollback`
        : `version ${version} of ${object} has no rollback, because the previous packages cannot be installed again`,
    remedy: ({ subject }) => [
      option(
        'repair',
        'if you may need a rollback',
        step(
          'add a repository with those packages, such as snapshot.debian.org, and read its index',
          system`apt-get update`,
          ITS_HOST
        ),
        step(
          subject.version === undefined
            ? 'wait for the peer, which tries again every 10 minutes'
            : 'ignore this warning, which clears after a day'
        )
      )
    ],
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'poor',
      facts: EXAMPLE,
      detail: "Version '1.0' for 'cart' was not found"
    }
  })
}
