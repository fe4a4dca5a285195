/** This is not part of `permissions.ts`, because the code in every program's bundle imports it, and must not include the schema library. */

/** Whether `upstart secrets` may write a path (SPEC C68). */
export const isManagedSecrets = (path: string): boolean => /^\/etc\/upstart-peer\/\w[\w.-]*\.env$/.test(path)
