/** The kinds of problems that a peer reports about servers that their own systemd units run (SPEC X36). */
import { z } from 'zod'
import { unitNameSchema } from '../../../src/schedule/unit-constraint.ts'
import { reportedKind } from './kind-definition.ts'

const UNIT = z.object({ unit: unitNameSchema })
const EXAMPLE = { unit: 'cart.service' }

export const UNIT_KINDS = {
  'unit-drift': reportedKind({
    title: "the installed version is not the fleet's",
    concern: 'host',
    facts: UNIT,
    text: ({ subject }) => `${subject.object} is not installed as the fleet's version says`,
    fix: ({ facts }) =>
      `deploy a version that names what you want on all hosts, or restore ${facts.unit} on its host within "upstart maintain". Exclude its packages from unattended upgrades`,
    example: { subject: { object: 'Cart' }, severity: 'poor', facts: EXAMPLE, detail: 'cart is 1.1 instead of 1.0' }
  }),
  'unit-stopped': reportedKind({
    title: 'a unit is stopped, and the peer did not stop it',
    concern: 'host',
    facts: UNIT,
    text: ({ subject, facts }) => `${subject.object} counts as down, because ${facts.unit} was stopped on its host`,
    fix: ({ facts }) =>
      `the peer leaves the unit stopped; to start it, run this on its host: systemctl start ${facts.unit}`,
    example: { subject: { object: 'Cart' }, severity: 'bad', facts: EXAMPLE }
  }),
  'unit-no-rollback': reportedKind({
    title: 'the packages for a rollback cannot be installed',
    concern: 'host',
    facts: UNIT,
    // Without a version, the problem is about the next upgrade, which has not been injected yet.
    text: ({ subject: { object, version } }) =>
      version === undefined
        ? `the installed packages of ${object} cannot be downloaded, so an upgrade of them would have no rollback`
        : `version ${version} of ${object} has no rollback, because the previous packages cannot be installed again`,
    fix: ({ subject }) =>
      `if you may need "upstart undo", add a repository with those packages to its host, such as snapshot.debian.org, and run "apt-get update" there. ${subject.version === undefined ? 'The peer tries again every 10 minutes' : 'This warning clears after a day'}`,
    example: {
      subject: { object: 'Cart', version: 2 },
      severity: 'poor',
      facts: EXAMPLE,
      detail: "Version '1.0' for 'cart' was not found"
    }
  })
}
