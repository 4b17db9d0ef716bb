# What `make install` puts where: the program with its manual and systemd unit, the library with its headers and CMake
# package, and the example. Paths that the unit needs are those of the prefix given at installation.
include(GNUInstallDirs)
include(CMakePackageConfigHelpers)

install(TARGETS remora_program RUNTIME)
install(FILES remora.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
# Made by the program itself: cli/completion.hpp.
install(CODE "foreach(shell IN ITEMS bash zsh fish)
    execute_process(COMMAND \"$<TARGET_FILE:remora_program>\" completion \${shell}
      OUTPUT_FILE \"${CMAKE_CURRENT_BINARY_DIR}/completion.\${shell}\" COMMAND_ERROR_IS_FATAL ANY)
  endforeach()")
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/completion.bash" DESTINATION share/bash-completion/completions RENAME remora)
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/completion.zsh" DESTINATION share/zsh/site-functions RENAME _remora)
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/completion.fish" DESTINATION share/fish/vendor_completions.d RENAME remora.fish)
install(CODE "set(bindir \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_BINDIR}\")
  configure_file(\"${CMAKE_CURRENT_SOURCE_DIR}/remora@.service.in\" \"${CMAKE_CURRENT_BINARY_DIR}/remora@.service\" @ONLY)")
install(FILES "${CMAKE_CURRENT_BINARY_DIR}/remora@.service" DESTINATION lib/systemd/system)
install(CODE "execute_process(COMMAND \"${CMAKE_CURRENT_SOURCE_DIR}/manual.sh\" \"${CMAKE_CURRENT_BINARY_DIR}/manual\"
  COMMAND_ERROR_IS_FATAL ANY)")
install(DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/manual/ DESTINATION ${CMAKE_INSTALL_DOCDIR})
# After `sudo make install`, a directory of root's would make the user's `make clean` fail.
install(CODE "file(REMOVE_RECURSE \"${CMAKE_CURRENT_BINARY_DIR}/manual\")")

# The rooms below the command line; remora.hpp is the door.
install(TARGETS remora EXPORT remora-targets ARCHIVE)
set(service_libraries remora_cli)
set(pkg_configs remora.pc)
if(TARGET remora_ei)
  list(APPEND service_libraries remora_ei)
  list(APPEND pkg_configs remora-ei.pc)
endif()
install(TARGETS ${service_libraries} EXPORT remora-service-targets ARCHIVE)
add_custom_target(installable DEPENDS remora_program remora ${service_libraries})
install(CODE "cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_PREFIX OUTPUT_VARIABLE prefix)
  set(TO \"${CMAKE_INSTALL_INCLUDEDIR}/remora\")
  cmake_path(ABSOLUTE_PATH TO BASE_DIRECTORY \"\${prefix}\")
  set(TO \"\$ENV{DESTDIR}\${TO}\")
  include(\"${CMAKE_CURRENT_SOURCE_DIR}/headers.cmake\")")
set(cmake_dir ${CMAKE_INSTALL_LIBDIR}/cmake/remora)
install(EXPORT remora-targets NAMESPACE remora:: DESTINATION ${cmake_dir})
install(EXPORT remora-service-targets NAMESPACE remora:: DESTINATION ${cmake_dir})
# Paths are relative to the file, because the prefix is given at installation.
cmake_path(RELATIVE_PATH CMAKE_INSTALL_FULL_INCLUDEDIR BASE_DIRECTORY ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig
  OUTPUT_VARIABLE to_headers)
foreach(file ${pkg_configs})
  configure_file(${file}.in ${file} @ONLY)
  install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${file} DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
endforeach()
# A release keeps the programs of the last one working, so a project that asks for that version gets this one.
write_basic_package_version_file(remora-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES remora-config.cmake ei.cmake cares.cmake ${CMAKE_CURRENT_BINARY_DIR}/remora-config-version.cmake DESTINATION ${cmake_dir})
