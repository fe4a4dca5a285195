/**
 * The permissions that a class's code needs in addition to its state, namely network access and files on the node (SPEC H11).
 * The signed upgrade lists them, but a sandboxed process gets them only if the node's operator also allows them. The same field
 * names the functions that the code needs from the program around its peer (SPEC V22).
 */
import { z } from 'zod'
import { nameSchema } from '../names.ts'

const MAX_FILES = 16
const MAX_PROVIDED = 64

/** An absolute path in normalized form, so that paths can be compared as strings. */
export const filePathSchema = z
  .string()
  .max(200)
  .regex(/^(\/(?!\.{1,2}(\/|$))[^/\0]+)+$/, 'expected an absolute path without ".", ".." or "//"')

/** The directory of a volume. It is also written into a systemd unit, whose syntax has no room for some characters. */
export const volumeDirectorySchema = z
  .string('this is not a directory of the host; write an absolute path, such as /mnt/uploads')
  .refine((path) => filePathSchema.safeParse(path).success && !/[\p{Cc}"\\]/u.test(path), {
    error: ({ input }) =>
      `${JSON.stringify(input)} is not a plain absolute path; write the directory of the host, such as /mnt/uploads`
  })

export const needsSchema = z.strictObject({
  network: z.literal(true).optional(),
  /** The files and directories that the code reads. They are always read-only. */
  files: z.array(filePathSchema).min(1).max(MAX_FILES).optional(),
  /** The functions that the code calls through `context.provided`. */
  provided: z.array(nameSchema).min(1).max(MAX_PROVIDED).optional()
})

export type Needs = z.infer<typeof needsSchema>

/**
 * The value that an operator specifies to allow network access. To allow files, the operator specifies a path, which covers
 * everything below it.
 */
export const NETWORK = 'network'
/** Like `NETWORK`, but excludes the host's loopback interface, where peer gateways and other local services listen. */
export const OUTSIDE_NETWORK = 'outside-network'

/** The code's network access: none (false), the host's network (true), or external hosts only ('outside'). */
export type NetworkAccess = boolean | 'outside'

function networkIn(allowed: readonly string[]): NetworkAccess {
  // If both `NETWORK` and `OUTSIDE_NETWORK` are allowed, the narrower permission applies.
  if (allowed.includes(OUTSIDE_NETWORK)) return 'outside'
  return allowed.includes(NETWORK)
}

const covers = (allowed: readonly string[], path: string): boolean =>
  allowed.some((one) => path === one || path.startsWith(`${one}/`))

/** Lists the functions that a version needs and that a peer lacks. */
export const missingFunctions = (needs: Needs | undefined, provided: readonly string[] = []): string[] =>
  needs?.provided?.filter((name) => !provided.includes(name)) ?? []

/** Lists the permissions in the format that an operator uses to allow them. */
export const listNeeds = (needs: Needs | undefined): string[] => [
  ...(needs?.network === true ? [NETWORK] : []),
  ...(needs?.files ?? [])
]

/** Lists the needs that the operator has not allowed, in the format of `listNeeds`. */
export const missingPermissions = (needs: Needs, allowed: readonly string[]): string[] =>
  listNeeds(needs).filter((one) => (one === NETWORK ? networkIn(allowed) === false : !covers(allowed, one)))

/** Returns the needs that the operator has allowed. */
export function grantedNeeds(
  needs: Needs | undefined,
  allowed: readonly string[]
): { network: NetworkAccess; files: string[] } {
  return {
    network: needs?.network === true && networkIn(allowed),
    files: (needs?.files ?? []).filter((path) => covers(allowed, path))
  }
}
