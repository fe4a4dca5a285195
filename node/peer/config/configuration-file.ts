/** Reads and writes the configuration as a YAML file. JSON files work too, because JSON is valid YAML. */
import { Document, isNode, type Node, type Pair, type Scalar } from 'yaml'
import { Refusal } from '../../../src/errors.ts'
import { parseYamlFile, readYamlBytes, type YamlFile } from '../../base/encoding/yaml-file.ts'
import { obstacle } from '../../base/os/system-errors.ts'
import { hideUrl, refuseToWriteUrl } from './notify-target.ts'
import { type Configuration, FIELDS, type Kind, type Sources } from './settings.ts'

export type ConfigurationFile = YamlFile

const TEXTS: ReadonlySet<Kind> = new Set<Kind>(['text', 'list', 'pairs'])
/** The settings whose values consist only of strings. Durations are excluded, because they may be numbers. */
const TEXT_FIELDS = new Set<string>(
  FIELDS.filter(({ name, kind }) => TEXTS.has(kind) && !name.endsWith('Ms')).map(({ name }) => name)
)

/** Reads a configuration file. @throws Refusal `Usage`, with the line and column of the error. */
export function readFile(path: string): ConfigurationFile {
  const bytes = readYamlBytes(path, (error) => {
    throw new Refusal('Usage', `--config ${path}: cannot be read: ${obstacle(error)}`, {
      fix: 'specify the path of a YAML file'
    })
  })
  return parseFile(path, bytes)
}

/** Parses the contents of a configuration file, which may come from another host. @throws Refusal `Usage` */
export const parseFile = (path: string, bytes: Buffer): ConfigurationFile =>
  parseYamlFile(path, bytes, { flag: '--config ', example: 'logLevel: info', isText: (key) => TEXT_FIELDS.has(key) })

/** Formats the complete configuration as YAML, with a comment that gives the source of each value. */
export function written(configuration: Configuration, sources: Sources): string {
  const shown = { ...configuration, notify: hideUrl(configuration.notify) }
  const document = new Document(Object.fromEntries(FIELDS.map(({ name }) => [name, shown[name]])))
  for (const { key, value } of (document.contents as unknown as { items: Pair<Scalar<string>, Node>[] }).items) {
    // Flow style keeps each setting on one line, with its comment at the end.
    if (value !== null && 'items' in value) value.flow = true
    value!.comment = ` ${sources.get(key.value) ?? 'default'}`
  }
  return document.toString({ lineWidth: 0, flowCollectionPadding: false })
}

/**
 * Formats only the settings that were given explicitly: the configuration file with its comments, updated with the values of
 * flags and variables. Defaults are omitted, because another release may have different defaults, and would reject any setting
 * that it does not know.
 * @param isJson Whether to write JSON, which drops the comments.
 */
export function givenAsFile(
  configuration: Configuration,
  sources: Sources,
  file: ConfigurationFile | null,
  isJson: boolean
): string {
  const document = file?.document.clone() ?? new Document({})
  for (const { name } of FIELDS) {
    const source = sources.get(name)
    if (source === undefined || source === file?.placeOf([name])) continue
    if (name === 'notify') refuseToWriteUrl(configuration.notify)
    const before = document.get(name, true)
    const value = document.createNode(configuration[name], { flow: true }) as Node
    // The comment next to the old value describes the setting, so it is kept.
    if (isNode(before)) value.comment = before.comment ?? null
    document.set(name, value)
  }
  return isJson
    ? `${JSON.stringify(document.toJS(), null, 2)}\n`
    : document.toString({ lineWidth: 0, flowCollectionPadding: false })
}
