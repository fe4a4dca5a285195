/** Generates a Python module that calls a class through a peer's gateway (SPEC U21). */
import {
  type ClientPlan,
  type GeneratedClient,
  gatewayCommand,
  takeName,
  WRITTEN_BY,
  withUnexecutedErrors
} from './client-plan.ts'
import { ClientTypes, type TypedMethod } from './client-types.ts'
import { KEYWORDS, PythonNames } from './python-names.ts'
import { PYTHON_IMPORTS, PYTHON_RUNTIME } from './python-runtime.ts'
import { PythonShapes } from './python-shapes.ts'
import { PythonTypes } from './python-types.ts'

/** Inside a Python class, a method with one of these names shadows the built-in type in type hints. */
const BUILT_IN = ['bool', 'bytes', 'dict', 'float', 'int', 'list', 'str']
const HIDDEN_BIGINT = 'the type of a parameter is too complex to determine which of its integers are bigints'

const capitalized = (name: string): string => name[0]!.toUpperCase() + name.slice(1)

interface Writers {
  hints: PythonTypes
  shapes: PythonShapes
  /** Rewrites a hint for use inside the class. */
  inClass(hint: string): string
}

/** Returns the parameter declarations of a method, and the argument expressions that it sends. */
function formatParameters({ name, signature }: TypedMethod, { hints, shapes, inClass }: Writers): [string[], string[]] {
  if (signature === undefined) return [['*args: Any'], ['*args']]
  shapes.add(name, signature.parameters)
  const names = PythonNames.local()
  const declared: string[] = []
  const sent: string[] = []
  let hasDefaults = false
  for (const one of signature.parameters) {
    const own = names.take(one.name)
    const hint = hints.hint(one.annotation, capitalized(name) + capitalized(one.name))
    const isOmittable = shapes.isOmittable(one)
    // Python does not allow a parameter without a default to follow a parameter with a default.
    const preset = isOmittable ? ' = _OMITTED' : hasDefaults ? ' = _REQUIRED' : ''
    hasDefaults ||= isOmittable
    const element = /^list\[([^|]*|[^[]*)\]$/.exec(hint)?.[1] ?? 'Any'
    declared.push(one.isRest ? `*${own}: ${inClass(element)}` : `${own}: ${inClass(hint)}${preset}`)
    sent.push(one.isRest ? `*${own}` : own)
  }
  return [declared, sent]
}

function methodText(own: string, method: TypedMethod, writers: Writers): string {
  const { name, signature, isRepeatable, needsCbor } = method
  const [declared, sent] = formatParameters(method, writers)
  const result = writers.inClass(writers.hints.hint(signature?.result, `${capitalized(name)}Result`))
  const traits = `${isRepeatable ? ', repeatable=True' : ''}${needsCbor ? ', cbor=True' : ''}`
  const call = `self._call('${name}', [${sent.join(', ')}]${traits})`
  // The local variable tells type checkers what the call returns.
  const local = takeName('result', new Set(sent.map((one) => one.replace('*', ''))))
  return `
    def ${own}(${['self', ...declared].join(', ')}) -> ${result}:
        ${result === 'None' ? call : `${local}: ${result} = ${call}\n        return ${local}`}
`
}

export function pythonClient(plan: ClientPlan): GeneratedClient {
  const { className, version } = plan
  const types = new ClientTypes(plan)
  const whyNot = ({ obstacle, hidesBigint }: TypedMethod) => obstacle ?? (hidesBigint ? HIDDEN_BIGINT : undefined)
  const { methods, leftOut } = types.select(whyNot)
  const moduleNames = PythonNames.ofModule()
  const methodNames = PythonNames.local()
  const own = moduleNames.take(className)
  // Methods whose names are Python keywords are named last. That way, a method that is really called `from_` keeps its name,
  // and `from` gets a different one.
  const byPriority = methods.toSorted((a, b) => Number(KEYWORDS.includes(a.name)) - Number(KEYWORDS.includes(b.name)))
  const named = new Map(byPriority.map(({ name }) => [name, methodNames.take(name)]))
  const isHidden = methods.some(({ name }) => BUILT_IN.includes(name))
  const qualified = (word: string) => (BUILT_IN.includes(word) ? `builtins.${word}` : word)
  const writers: Writers = {
    hints: new PythonTypes(types.module, moduleNames),
    shapes: new PythonShapes(),
    inClass: (hint) => (isHidden ? hint.replaceAll(/'(?:\\.|[^'\\])*'|\w+/g, qualified) : hint)
  }
  const texts = methods.map((one) => methodText(named.get(one.name)!, one, writers))
  const text = `"""Calls ${className} through the interface of version ${version}, whichever version the fleet runs. ${WRITTEN_BY}

To serve it over HTTP, start a peer with: ${gatewayCommand(plan)}

    client = ${own}('http://127.0.0.1:7001')
${plan.types === undefined ? '\nThe types are unknown, because an earlier release packed this class.\n' : ''}
The class and its types are at the end of this file.
"""
from __future__ import annotations

${PYTHON_IMPORTS}
${withUnexecutedErrors(PYTHON_RUNTIME)}

#: The declared types of the parameters, by method, and the numbered types that they refer to.
${writers.shapes.text}
${writers.hints.declarations.map((one) => `\n${one}\n`).join('')}
class ${own}(_Client):
    _name = '${className}'
${texts.join('')}`
  return { text, leftOut }
}
