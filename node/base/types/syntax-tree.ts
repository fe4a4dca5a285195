/** Walks the syntax tree of type declarations. */
import type { Node } from '@babel/types'

type Name = Extract<Node, { type: 'Identifier' }>

/** Returns the first identifier of a type reference, and whether it is the whole name. For `Seats.Seat` the result is `Seats` and false. */
export function referenced(node: Node): [root: Name, isWhole: boolean] | undefined {
  const name =
    node.type === 'TSTypeReference'
      ? node.typeName
      : node.type === 'TSInterfaceHeritage' || node.type === 'TSClassImplements'
        ? node.expression
        : undefined
  if (name === undefined) return undefined
  let root: Node = name as Node
  while (root.type === 'TSQualifiedName') root = root.left
  return root.type === 'Identifier' ? [root, root === name] : undefined
}

export function childrenOf(node: Node): Node[] {
  return Object.entries(node).flatMap(([key, value]) => {
    if (/Comments$/.test(key) || typeof value !== 'object' || value === null) return []
    return (Array.isArray(value) ? value : [value]).filter((one): one is Node => typeof one?.type === 'string')
  })
}

/** In an interface, a method with the name "new" looks like a constructor. */
export function nameOfMember(member: Node): string | undefined {
  if (member.type === 'TSConstructSignatureDeclaration') return 'new'
  return member.type === 'TSMethodSignature' && member.key.type === 'Identifier' ? member.key.name : undefined
}
