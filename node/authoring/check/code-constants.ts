/** Finds the constants in an author's code, from which the check derives arguments and their sizes (SPEC Q39). */

import { parse } from '@babel/parser'
import type { Node } from '@babel/types'

export interface CodeConstants {
  /** The short words and small numbers, such as a currency or a limit, in the order of the source. */
  scalars: (string | number)[]
  /** The values of all constant expressions, such as `256 * 1024`. Any of them may be a size at which the behaviour changes. */
  numbers: number[]
}

const WORD = /^[\w-]{1,16}$/
const MAX_SMALL = 999

const OPERATORS: Readonly<Record<string, (left: number, right: number) => number>> = {
  '+': (left, right) => left + right,
  '-': (left, right) => left - right,
  '*': (left, right) => left * right,
  '/': (left, right) => left / right,
  '**': (left, right) => left ** right,
  '<<': (left, right) => left << right
}

/** Returns NaN unless the node is a constant expression. @param named the constants that were declared before it */
function evaluate(node: Node | null | undefined, named: ReadonlyMap<string, number>): number {
  if (node?.type === 'NumericLiteral') return node.value
  if (node?.type === 'Identifier') return named.get(node.name) ?? Number.NaN
  if (node?.type !== 'BinaryExpression') return Number.NaN
  const operands = [evaluate(node.left, named), evaluate(node.right, named)] as const
  return operands.some(Number.isNaN) ? Number.NaN : (OPERATORS[node.operator]?.(...operands) ?? Number.NaN)
}

const listChildren = (node: Node): Node[] =>
  Object.values(node)
    .flat()
    .filter((one) => typeof one?.type === 'string')

function parseLeniently(text: string): Node[] {
  try {
    return parse(text, { sourceType: 'module', errorRecovery: true, attachComment: false }).program.body
  } catch (error) {
    // The constants only guide the search, so syntax that the parser lacks must not stop the check.
    if (error instanceof SyntaxError) return []
    throw error
  }
}

/** @param texts the JavaScript that was built from each source file, in the order of their evaluation */
export function findConstants(texts: readonly string[]): CodeConstants {
  const found: CodeConstants = { scalars: [], numbers: [] }
  // Scopes are ignored. The bundler gives the top-level names of all files distinct names, and a wrong size does no harm.
  const named = new Map<string, number>()
  const visit = (node: Node, isOperand: boolean): void => {
    if (node.type === 'StringLiteral' && WORD.test(node.value)) found.scalars.push(node.value)
    if (node.type === 'NumericLiteral' && Number.isInteger(node.value) && node.value <= MAX_SMALL)
      found.scalars.push(node.value)
    if (node.type === 'VariableDeclarator' && node.id.type === 'Identifier')
      named.set(node.id.name, evaluate(node.init, named))
    const value = evaluate(node, named)
    const isConstant = !Number.isNaN(value)
    if (isConstant && !isOperand) found.numbers.push(value)
    for (const child of listChildren(node)) visit(child, isConstant)
  }
  for (const statement of texts.flatMap(parseLeniently)) visit(statement, false)
  return { scalars: [...new Set(found.scalars)], numbers: [...new Set(found.numbers)] }
}
