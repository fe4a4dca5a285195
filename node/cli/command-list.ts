/** Lists every command of `upstart`, in the order of `upstart help --all` and of docs/reference/commands.md. */

import { runCommand, tasksCommand } from './applications/tasks/task-commands.ts'
import { checkCommand, devCommand, initCommand, packCommand, undoCommand } from './authoring/authoring-commands.ts'
import { rehearseCommand } from './authoring/rehearse.ts'
import type { CommandDefinition } from './command.ts'
import { completionCommand } from './completion.ts'
import { doctorCommand } from './doctor/doctor.ts'
import * as fleet from './fleet/fleet-commands.ts'
import { rootNewCommand, rootRotateCommand, rootShowCommand, rootVerifyCommand } from './keys/root.ts'
import { keygenCommand, signCommand } from './keys/sign.ts'
import { admitCommand, excludeCommand, leaveCommand, revokeCommand, rosterCommand } from './members/membership.ts'
import { callCommand } from './monitoring/call.ts'
import { explainCommand, historyCommand, statusCommand, waitCommand } from './monitoring/status.ts'
import { adoptCommand } from './on-host/adopt.ts'
import * as local from './on-host/local-commands.ts'
import { recoverCommand } from './recovery/recover-command.ts'
import { fetchCommand, injectCommand } from './rollout/inject.ts'
import { holdCommand, pauseCommand, resumeCommand, unholdCommand } from './rollout/pauses.ts'
import { maintainCommand, restartCommand } from './rollout/turn-commands.ts'
import * as upgrade from './rollout/upgrade-commands.ts'
import { simCommand } from './sim-launcher.ts'

/** The words that only group other commands, with their descriptions. */
export const GROUPS: Readonly<Record<string, string>> = {
  fleet: 'create a fleet, or stop a practice fleet',
  host: 'install and manage peers over ssh, on hosts that run systemd',
  root: 'create, change and show the trust root of a fleet, which defines what each key may do'
}

export const CHAPTERS: Readonly<Record<string, readonly CommandDefinition[]>> = {
  'Set up a fleet and its hosts': [
    fleet.fleetNewCommand,
    fleet.fleetStopCommand,
    fleet.fleetStartCommand,
    fleet.renewCommand,
    fleet.hostAddCommand,
    fleet.hostSetCommand,
    fleet.hostRemoveCommand,
    fleet.hostReplaceCommand,
    fleet.hostUpdateCommand,
    fleet.hostArchiveCommand
  ],
  'Write an upgrade': [
    initCommand,
    packCommand,
    devCommand,
    checkCommand,
    rehearseCommand,
    simCommand,
    signCommand,
    fetchCommand
  ],
  'Deploy and roll back': [
    fleet.deployCommand,
    fleet.secretsCommand,
    undoCommand,
    recoverCommand,
    injectCommand,
    upgrade.approveCommand,
    upgrade.finishCommand,
    pauseCommand,
    resumeCommand,
    holdCommand,
    unholdCommand,
    upgrade.hastenCommand,
    local.findingsCommand,
    upgrade.acceptCommand,
    upgrade.abortCommand,
    upgrade.retryCommand,
    upgrade.migrateAgainCommand,
    upgrade.stopMigrationCommand,
    upgrade.retireCommand,
    upgrade.removeCommand,
    upgrade.forgetCommand
  ],
  'Look at a fleet': [
    statusCommand,
    explainCommand,
    waitCommand,
    doctorCommand,
    local.logsCommand,
    historyCommand,
    callCommand
  ],
  'Run a task': [runCommand, tasksCommand],
  'Restart, patch and reboot': [
    restartCommand,
    fleet.hostPatchCommand,
    fleet.hostRebootCommand,
    maintainCommand,
    local.readyCommand,
    local.lockCommand,
    local.unlockCommand
  ],
  'Peers and groups': [rosterCommand, excludeCommand, leaveCommand, adoptCommand, local.returnCommand],
  Backups: [local.discardCommand, local.backupCommand, local.rescueCommand, local.restoreCommand],
  'Keys and trust': [
    keygenCommand,
    rootNewCommand,
    rootRotateCommand,
    rootShowCommand,
    rootVerifyCommand,
    admitCommand,
    revokeCommand
  ],
  'The command line itself': [completionCommand]
}
