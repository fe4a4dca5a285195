/** Splits a built module into the parts that came from the author's source files. */

/** The compiler names the source of each part in a comment before it. */
const HEADING = /^\/\/ (\S+\.(?:[cm]?[jt]sx?|json))$/m
const FOREIGN = /^(upstart-peer:|generated:|program:)|node_modules\//

/** @returns path of a source file, relative to `upgrade.ts` → the code that was built from it */
export function sourceParts(module: string): Map<string, string> {
  const [, ...pieces] = module.replace(/^export \{\n[^}]*\};\n(\/\/# sourceMappingURL=.*\n)?$/m, '').split(HEADING)
  const parts = new Map<string, string>()
  for (let at = 0; at < pieces.length; at += 2) {
    const path = pieces[at]!
    if (!FOREIGN.test(path)) parts.set(path, (parts.get(path) ?? '') + pieces[at + 1])
  }
  return parts
}
