// rules.mjs: the project's rules for Gleam sources that the compiler does not check.
// Each finding is a line `file:line: text`.
import { code, lineOf } from './source.mjs'

// `known` has every module that an import can name; `faces` says that the module is one that users see.
export function findings(module, known, faces) {
  return [...language(module, known), ...(faces ? face(module) : [])].map(([index, text]) => {
    return `${module.file}:${lineOf(module.text, index)}: ${text}`
  })
}

function* language({ text }, known) {
  for (const m of code(text).matchAll(/^import\s+([a-z0-9_/]+)/gm))
    if (!known.has(m[1])) yield [m.index, `${m[1]} is neither ours nor a stand-in`]
  // A closing bracket or ` =` may stand behind the 80th column.
  for (const m of text.matchAll(/^.{83,}$/gm))
    if (!/^\s*"|\/\/|@external/.test(m[0])) yield [m.index, `${m[0].length} columns; gleam format breaks at 80`]
  for (const m of text.matchAll(/[ \t]+$/gm)) yield [m.index, 'blanks at the end of the line']
}

function* face(module) {
  const { text } = module
  const plain = code(text)
  if (!text.startsWith('//// ')) yield [0, 'the module has no //// at its head']
  for (const m of plain.matchAll(/\b(panic|todo|let assert)\b/g)) yield [m.index, `${m[1]} in the package`]
  const lines = text.split('\n')
  for (const m of plain.matchAll(/^pub (?:opaque )?(fn|type|const) ([A-Za-z0-9_]+)/gm)) {
    let above = lineOf(text, m.index) - 2
    const attributes = []
    while (/^(@|\s+[a-z"]|\))/.test(lines[above])) attributes.push(lines[above--])
    if (attributes.includes('@internal')) continue
    if (!/^\/\/\/ ?/.test(lines[above] ?? '')) yield [m.index, `${m[2]} has no ///`]
  }
}
