/** Implements `upstart pack`, which builds an upgrade file from the sources in a directory. */

import { basename, dirname } from 'node:path'
import { attempt, Refusal } from '../../../src/errors.ts'
import { formatCount, sayBytes } from '../../../src/format.ts'
import { formatCommand, option, step, upstart } from '../../../src/remedy.ts'
import { blindSpots, namedPeers } from '../../../src/schedule/limits-of-schedules.ts'
import type { Manifest } from '../../../src/upgrade/manifest.ts'
import type { ChainReport } from '../../authoring/check/chain-check.ts'
import { blames, chainLines, failuresOf, findingLines } from '../../authoring/check/chain-text.ts'
import { breachLines, hintLines, historyText } from '../../authoring/check/text.ts'
import { editedSources } from '../../authoring/pack/checks/edited-sources.ts'
import { findUpgrade, modulesOf, readDefinition } from '../../authoring/pack/modules/author-modules.ts'
import type { BuiltFile } from '../../authoring/pack/modules/build.ts'
import { type FinishedUpgrade, type Packed, pack } from '../../authoring/pack/pack.ts'
import { type Parent, readParents } from '../../authoring/pack/parent-files.ts'
import { packWithRollback } from '../../authoring/pack/rollback/pack-rollback.ts'
import { hasRollback } from '../../authoring/pack/rollback/rollback-file.ts'
import { type TypeReport, typeErrors } from '../../authoring/types/type-errors.ts'
import { removeFile } from '../../base/files/removed-trees.ts'
import { table } from '../../base/os/text-layout.ts'
import { readEntry } from '../../peer/bundles/upgrade-file.ts'
import { stepsToRepeat } from '../../peer/status/remedies/version-remedies.ts'
import { type Answer, groupByText, noteLines, type Terminal } from '../command-output.ts'
import { conflict, expiry, readSigners, readTrust, type SigningOptions, UPGRADE_LIFETIME } from '../options.ts'
import { checkEffort, checkPacked, checkRollback, checkSource, isFailing } from './check.ts'

export interface PackOptions extends SigningOptions {
  root: string
  parent?: string[]
  rival?: string[]
  check: boolean
  /** @default true, unless the check is skipped */
  strict?: boolean
  effort: string
  retired?: number | undefined
  undo: boolean
  requireUndo?: boolean
  /** @default UPGRADE_LIFETIME */
  expires?: string
  out?: string
}

/**
 * Runs the check against the specifications.
 * @returns A summary of the check and its hints, or undefined if no class has a specification.
 * @throws Refusal `CheckFailed` if a class violates its specification.
 */
async function checkBeforePacking(
  source: string,
  { parent: parents = [], retired, effort }: PackOptions,
  terminal: Terminal
): Promise<{ checked: Manifest['checked']; hints: string[] } | undefined> {
  const definition = await readDefinition(await findUpgrade(source))
  if (definition.classes.every((one) => one.from === null || one.spec === null)) return undefined
  const options = { parent: [...parents], effort, seed: '1', retired }
  const progress = (text: string, share: number) => terminal.progress?.(text, share)
  const { reports } = await checkSource(source, options, progress)
  const back = reports.some(isFailing) ? [] : await checkRollback(source, options, progress)
  const wrong = [...reports, ...back].find(isFailing)
  if (wrong !== undefined) {
    const again = upstart`check ${source} ${parents.flatMap((path) => ['--parent', path])}`
    const what = `${back.includes(wrong) ? 'the rollback to ' : ''}class ${wrong.becomes}`
    throw new Refusal('CheckFailed', `${what} violates its specification: ${historyText(wrong)}`, {
      fix: [
        option('inspect', null, step('see the details', again)),
        option(
          'repair',
          'if the behaviour changes on purpose',
          step('list the method under "changes" in upgrade.ts, and either remove "spec" there or update its models')
        ),
        option('force', 'to pack the upgrade anyway', step('pass --no-check'))
      ]
    })
  }
  const passes = reports.flatMap((one) => one.check?.passes ?? [])
  const sum = (of: 'histories' | 'calls') => passes.reduce((all, pass) => all + pass[of], 0)
  const classes = reports.filter((one) => one.check !== null).map((one) => one.becomes)
  const hints = reports.flatMap((one) =>
    one.check === null ? [] : [...breachLines(one.check, one), ...hintLines(one.check)]
  )
  return { checked: { classes, histories: sum('histories'), calls: sum('calls'), seed: Number(options.seed) }, hints }
}

/**
 * Tests that callers cannot notice the upgrade (SPEC Q39).
 * @throws Refusal `CheckFailed`, with the shortest history for each finding that fails the check.
 */
async function checkInvisibility(
  finished: FinishedUpgrade,
  options: PackOptions,
  terminal: Terminal
): Promise<ChainReport[]> {
  const reports = await checkPacked(finished, { ...options, seed: '1' }, terminal)
  const failures = reports.flatMap((report) =>
    failuresOf(report, options.strict !== false).map((finding) => ({ report, finding }))
  )
  if (failures.length === 0) return reports
  const isBroken = failures.some(({ finding }) => finding.severity === 'broken')
  const lines = failures.flatMap(({ report, finding }) => findingLines(report, finding))
  const isNoticed = failures.some(({ finding }) => blames(finding))
  const doubt = isNoticed ? 'callers can notice the upgrade' : 'the check could not run'
  const problem = isBroken ? 'the upgrade is broken' : doubt
  const skip = isBroken ? 'To pack it without any check, pass --no-check.' : 'To pack it anyway, pass --no-strict.'
  throw new Refusal('CheckFailed', [`${problem}, so no file was written`, ...lines, skip].join('\n'))
}

/** The number of largest files that the report lists for a bundle, and also the number of largest packages that it lists for each file. */
const SHOWN_FILES = 5
const SHOWN_PACKAGES = 5

function contentsText(all: readonly BuiltFile[]): string {
  const files = all.filter(({ path }) => !path.endsWith('.js.map'))
  const rows = files.slice(0, SHOWN_FILES).map(({ path, bytes, packages }) => {
    const largest = Object.entries(packages).sort(([, a], [, b]) => b - a)
    const named = largest.slice(0, SHOWN_PACKAGES).map(([name, size]) => `${name} ${sayBytes(size)}`)
    const others = largest.length - named.length
    const of = [...named, ...(others > 0 ? [`${others} more`] : [])].join(', ')
    return [`  ${sayBytes(bytes)}`, path, of === '' ? '' : `with ${of}`]
  })
  const more = files.length - rows.length
  return more > 0 ? `${table(rows)}\n  and ${more} smaller` : table(rows)
}

/**
 * Describes which faults each schedule does not detect, and which labels it orders peers by. Classes with the same note are
 * grouped. New classes are skipped, because installing them interrupts nothing.
 */
function scheduleNotes({ classes }: Manifest): string[] {
  const texts = classes
    .filter(({ from }) => from !== null)
    .flatMap(({ to, schedule }) => {
      const first = namedPeers(schedule).filter(({ goFirst }) => goFirst)
      const names = first.map(({ label, values }) => `${label}=${values.join('|')}`).join(', ')
      const order =
        first.length === 0
          ? []
          : [
              `peers upgrade in this order: ${names}; if one of these labels matches no peer, the peers later in the order never upgrade`
            ]
      const blind = `these faults do not stop the roll-out: ${blindSpots(schedule).join('; ')}`
      return [...order, blind].map((text) => ({ name: to, text }))
    })
  return groupByText(texts)
}

const SHOWN_TYPE_ERRORS = 5

/** Type-checks the sources. Type errors are reported but do not stop packing, because the code may still be correct. */
async function checkTypes(source: string, isAsked: boolean): Promise<CheckedUpgrade['types']> {
  if (!isAsked) return { errors: [], unchecked: '--no-check is set', isOptional: true }
  const upgrade = await findUpgrade(source)
  const { classes, programs } = await readDefinition(upgrade)
  const specifications = classes.flatMap(({ spec }) => (spec === null ? [] : [spec]))
  const modules = [...modulesOf(classes), ...specifications].filter((one) => programs[one] === undefined)
  const report = await typeErrors(dirname(upgrade), [`./${basename(upgrade)}`, ...modules])
  // The author of a program or a server has no use for a compiler if the definition is the only TypeScript file.
  return modules.some((one) => /\.[cm]?ts$/.test(one)) ? report : { ...report, isOptional: true }
}

/** The condition of the option that `deploy` rewrites for its own flags. */
export const WITHOUT_ROLLBACK = 'to release it without a rollback'

/**
 * Returns whether the version can be rolled back.
 * @throws Refusal `CheckFailed` if it cannot and `--require-undo` was given. The upgrade file is removed in that case.
 */
async function checkRollbackIn(
  { path, manifest, lack }: Packed,
  parents: readonly Parent[],
  requireUndo = false
): Promise<boolean> {
  if (await hasRollback(path, parents.find(({ hash }) => hash === manifest.parent)?.path)) return true
  // A new class has no earlier code to roll back to.
  if (!requireUndo || manifest.classes.every(({ from }) => from === null)) return false
  removeFile(path)
  const why = lack ?? 'it replaces another version, so its rollback has to be written in the directory "undo"'
  throw new Refusal('CheckFailed', `version ${manifest.version} has no rollback, so no file was written: ${why}`, {
    fix: [
      option('force', WITHOUT_ROLLBACK, step('omit --require-undo')),
      ...(lack === undefined
        ? [
            option(
              'replace',
              'if the faulty version has a rollback',
              step('roll back', upstart`undo`),
              ...stepsToRepeat(manifest.version - 1)
            )
          ]
        : [])
    ]
  })
}

/** An upgrade file, and what the checks have found. */
export interface CheckedUpgrade extends Packed {
  hints: string[]
  chains: ChainReport[]
  /** `isOptional` means that a missing type check is not worth a remark. */
  types: TypeReport & { isOptional?: true }
  rollback: boolean
  signatures: number
}

export async function packAndCheck(source: string, options: PackOptions, terminal: Terminal): Promise<CheckedUpgrade> {
  checkEffort(options.effort)
  if (options.requireUndo === true && !options.undo) throw conflict('--require-undo contradicts --no-undo')
  const trust = await readTrust(options.root)
  const parents = await readParents(options.parent ?? [])
  const version = (parents.at(-1)?.content.version ?? 0) + 1
  const signers = await readSigners(options)
  const { checked, hints = [] } =
    (options.check ? await checkBeforePacking(source, options, terminal) : undefined) ?? {}
  const chains: ChainReport[] = []
  const verify = async (finished: FinishedUpgrade) =>
    void chains.push(...(await checkInvisibility(finished, options, terminal)))
  const packed = await (options.undo ? packWithRollback : pack)({
    source,
    checked,
    retired: options.retired,
    isRehearsed: true,
    ...(options.check && { verify }),
    fleet: trust.fleet,
    parents,
    files: [...(options.parent ?? []), ...(options.rival ?? [])],
    rivals: await Promise.all((options.rival ?? []).map(readEntry)),
    expiresMs: expiry(options.expires ?? UPGRADE_LIFETIME, Date.now()),
    out: options.out ?? `v${version}.upgrade`,
    signers
  })
  const rollback = await checkRollbackIn(packed, parents, options.requireUndo)
  const entry = await readEntry(packed.path)
  const signatures = attempt(() => trust.signatures('targets', entry))
  const { path } = packed
  const useless =
    signatures instanceof Refusal ? [`no peer will accept ${path}: ${signatures.message}; then pack it again`] : []
  const edited = options.check ? await editedSources(source, packed.manifest, options.parent ?? []) : []
  const warnings = [...packed.warnings, ...edited, ...useless]
  const types = await checkTypes(source, options.check)
  return { ...packed, warnings, hints, chains, types, rollback, signatures: signers.length }
}

export async function packSources(source: string, options: PackOptions, terminal: Terminal): Promise<Answer> {
  return describePacked(await packAndCheck(source, options, terminal))
}

export function describePacked(packed: CheckedUpgrade): Answer {
  const { path, hash, manifest, contents, warnings, hints, chains, types, rollback, signatures } = packed
  const { checked } = manifest
  const { length, pieces, sha256 } = manifest.bundle
  const classes = manifest.classes.map(({ from, to }) =>
    from === null ? `${to} (new)` : from === to ? to : `${from} → ${to}`
  )
  const lines = [
    `${path}: version ${manifest.version}, ${classes.join(', ')}; bundle of ${length} bytes; entry ${hash}`
  ]
  if (checked !== undefined)
    lines.push(
      `checked: ${checked.classes.join(', ')}, ${checked.histories} histories, ${checked.calls} calls, nothing wrong`,
      ...hints
    )
  lines.push(...chainLines(chains, (name) => checked?.classes.includes(name) === true))
  lines.push(contentsText(contents), ...noteLines([...warnings, ...packed.oldClients]))
  const { errors: typeErrors, unchecked } = types
  for (const text of typeErrors.slice(0, SHOWN_TYPE_ERRORS)) lines.push(`type error: ${text}`)
  if (typeErrors.length > SHOWN_TYPE_ERRORS) lines.push(`and ${typeErrors.length - SHOWN_TYPE_ERRORS} more type errors`)
  if (unchecked !== undefined && types.isOptional !== true) lines.push(`types were not checked: ${unchecked}`)
  const schedules = scheduleNotes(manifest)
  for (const text of schedules) lines.push(`schedule: ${text}`)
  const failures = chains.flatMap((one) => failuresOf(one, true))
  const differences = failures.filter(blames).length
  if (differences < failures.length)
    lines.push(`warning: ${path} was packed although the check could not run (see above), because of --no-strict`)
  if (differences > 0)
    lines.push(
      `warning: ${path} was packed despite ${formatCount(differences, 'difference')} that callers can notice (see above), because of --no-strict`
    )
  return {
    json: {
      path,
      version: manifest.version,
      hash,
      parent: manifest.parent,
      classes: manifest.classes.map(({ from, to }) => ({ from, to })),
      bundle: { length, pieces: pieces.length, sha256 },
      contents,
      signatures,
      rollback,
      checked: checked ?? null,
      chains,
      warnings,
      typeErrors: unchecked === undefined ? typeErrors : null,
      schedules,
      hints
    },
    text: lines.join('\n'),
    next: signatures === 0 ? [formatCommand(upstart`sign ${path} --key KEYFILE`)] : []
  }
}
