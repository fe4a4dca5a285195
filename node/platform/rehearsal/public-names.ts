/** Removes users' data from the names in findings. */

import { findUnknown, maskName, wordsIn } from '../../peer/daemon/calls/public-words.ts'
import type { Finding } from './findings.ts'

/** The comparison numbers the cells of tables. A masked number would stand for every column. */
const POSITION = /((?<=^|\.)t[dh]\[\d{1,3}\]|(?<=^rows\[\]\.|^heading\.)column\d{1,2}$)/

/** A read at the new version is named like `get@2`. */
const VERSION = /@\d+$/

/** @param directories the directories with the code of the versions */
export async function withPublicNames(
  findings: readonly Finding[],
  directories: readonly string[]
): Promise<Finding[]> {
  const isNamed = ({ kind }: Finding) => kind !== 'failure' && kind !== 'unmatched'
  const names = findings
    .filter(isNamed)
    .flatMap(({ subject, fields, files = [] }) => [subject, ...fields, ...files.map((one) => one.subject)])
  if (names.length === 0) return [...findings]
  const unknown = await findUnknown(names.flatMap(wordsIn), directories)
  const mask = (name: string, least: number) => maskName(name, least, unknown)
  const maskField = (field: string) =>
    field
      .split(POSITION)
      .map((part, at) => (at % 2 === 1 ? part : mask(part, 1)))
      .join('')
  return findings.map((finding) => {
    if (!isNamed(finding)) return finding
    const { subject, fields, files, unit } = finding
    const pathAt = unit === 'request' ? subject.indexOf(' ') : 0
    const versionAt = (unit === 'call' ? VERSION.exec(subject)?.index : undefined) ?? subject.length
    const name = mask(subject.slice(pathAt, versionAt), unit === 'request' ? 2 : 1)
    return {
      ...finding,
      subject: subject.slice(0, pathAt) + name + subject.slice(versionAt),
      fields: [...new Set(fields.map(maskField))],
      ...(files?.some((one) => mask(one.subject, 2) !== one.subject) && { files: undefined })
    }
  })
}
