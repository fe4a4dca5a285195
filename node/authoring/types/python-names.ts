/** Chooses identifiers for a Python client that are valid and do not shadow other names (SPEC U21). */
import { takeName, words } from './client-plan.ts'
import { PYTHON_IMPORTS, PYTHON_RUNTIME } from './python-runtime.ts'

export const KEYWORDS: readonly string[] =
  `False None True and as assert async await break class continue def del elif else except finally for from global if import in is
  lambda nonlocal not or pass raise return self try while with yield`.split(/\s+/)

/** The top-level modules of the standard library, from Python 3.8 to 3.15. */
const STANDARD_MODULES: ReadonlySet<string> = new Set(
  `abc aifc annotationlib antigravity argparse array ast asynchat asyncio asyncore atexit audioop base64 bdb binascii binhex bisect
  builtins bz2 calendar cgi cgitb chunk cmath cmd code codecs codeop collections colorsys compileall compression concurrent
  configparser contextlib contextvars copy copyreg crypt csv ctypes curses dataclasses datetime dbm decimal difflib dis distutils
  doctest dummy_threading email encodings ensurepip enum errno faulthandler fcntl filecmp fileinput fnmatch formatter fractions
  ftplib functools gc genericpath getopt getpass gettext glob graphlib grp gzip hashlib heapq hmac html http idlelib imaplib
  imghdr imp importlib inspect io ipaddress itertools json keyword lib2to3 linecache locale logging lzma mailbox mailcap marshal
  math mimetypes mmap modulefinder msilib msvcrt multiprocessing netrc nis nntplib nt ntpath nturl2path numbers opcode operator
  optparse os ossaudiodev parser pathlib pdb pickle pickletools pipes pkgutil platform plistlib poplib posix posixpath pprint
  profile profiling pstats pty pwd py_compile pyclbr pydoc pydoc_data pyexpat queue quopri random re readline reprlib resource
  rlcompleter runpy sched secrets select selectors shelve shlex shutil signal site sitecustomize smtpd smtplib sndhdr socket
  socketserver spwd sqlite3 sre_compile sre_constants sre_parse ssl stat statistics string stringprep struct subprocess sunau
  symbol symtable sys sysconfig syslog tabnanny tarfile telnetlib tempfile termios test textwrap this threading time timeit
  tkinter token tokenize tomllib trace traceback tracemalloc tty turtle turtledemo types typing unicodedata unittest urllib
  usercustomize uu uuid venv warnings wave weakref webbrowser winreg winsound wsgiref xdrlib xml xmlrpc zipapp zipfile zipimport
  zlib zoneinfo`.split(/\s+/)
)

/**
 * Returns the module name for a class, without `.py`. It avoids the names of standard modules. For example, a client named
 * `queue` would shadow the standard module that `urllib` imports.
 */
export function pythonModuleName(className: string): string {
  const name = words(className, '_')
  return STANDARD_MODULES.has(name) || (KEYWORDS.includes(name) && name !== 'self') ? `${name}_client` : name
}

/** Every identifier that the client's runtime code uses, except in comments, in strings and after a dot. */
const RUNTIME_NAMES: readonly string[] =
  (PYTHON_IMPORTS + PYTHON_RUNTIME)
    .replaceAll(/"""[\s\S]*?"""|#.*|'[^'\n]*'|"[^"\n]*"/g, ' ')
    .match(/(?<![.\w])[A-Za-z_]\w*/g) ?? []

/** Allocates unique identifiers within one Python scope. */
export class PythonNames {
  readonly #taken: Set<string>

  private constructor(reserved: readonly string[]) {
    this.#taken = new Set([...KEYWORDS, ...reserved])
  }

  static ofModule(): PythonNames {
    return new PythonNames(RUNTIME_NAMES)
  }

  /** Returns a scope for the methods of a class, or for the parameters of a method. */
  static local(): PythonNames {
    return new PythonNames([])
  }

  take(wanted: string): string {
    // Python compares identifiers after NFKC normalization, and mangles names that begin with two underscores.
    const name = wanted
      .normalize('NFKC')
      .replaceAll(/[^\p{L}\p{Nd}_]/gu, '_')
      .replace(/^_{2,}/, '_')
    return takeName(name, this.#taken)
  }
}
