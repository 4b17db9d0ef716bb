# cmake -D FOLDER=face/page -D OUT=page.cpp -P embed.cmake: the page's files as a C++ table.
set(type.html text/html)
set(type.css text/css)
set(type.js text/javascript)
file(GLOB files RELATIVE ${FOLDER} ${FOLDER}/*.html ${FOLDER}/*.css ${FOLDER}/*.js)
foreach(file ${files})
  file(READ ${FOLDER}/${file} content)
  get_filename_component(extension ${file} LAST_EXT)
  string(REPLACE "/index.html" "/" path /${file})
  string(APPEND rows "{\"${path}\", \"${type${extension}}; charset=utf-8\", R\"remora_page(${content})remora_page\"},\n")
endforeach()
file(WRITE ${OUT} "// Made by face/embed.cmake of the files in face/page.
#include \"face/page.hpp\"

std::span<remora::face::page_file const> remora::face::page_files() {
  static constexpr page_file files[] = {\n${rows}};
  return files;
}
")
