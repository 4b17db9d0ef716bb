# The rooms, innermost first. One static library: the arrows between rooms are kept by test/unit/arrows.cpp,
# which reads the #include lines, because Boost on the common include path gives the linker nothing to refuse.
if(REMORA_STATIC)
  include(package/static.cmake)
endif()
# Inside another project only the library is built, and the command line if that project links it and has its libraries.
set(needs_program OFF)
if(PROJECT_IS_TOP_LEVEL OR REMORA_TESTS)
  set(needs_program ON)
endif()
include(package/dependencies.cmake)
if(NOT REMORA_STATIC)
  set(fmt_library fmt::fmt)
elseif(fmt_VERSION_MAJOR EQUAL 9)
  # The fast part of the library then compiles with the commands of the release build, so ccache has its objects.
  add_library(static_fmt STATIC static_fmt.cpp)
  target_include_directories(static_fmt SYSTEM PUBLIC $<TARGET_PROPERTY:fmt::fmt,INTERFACE_INCLUDE_DIRECTORIES>)
  target_compile_definitions(static_fmt PUBLIC $<TARGET_PROPERTY:fmt::fmt,INTERFACE_COMPILE_DEFINITIONS>)
  target_link_libraries(static_fmt PRIVATE remora_flags)
  target_compile_options(static_fmt PRIVATE -Os)
  set(fmt_library $<BUILD_INTERFACE:static_fmt>)
else()
  set(fmt_library fmt::fmt-header-only)
endif()
if(TARGET CLI11::CLI11 AND TARGET spdlog::spdlog AND TARGET tomlplusplus::tomlplusplus)
  include(cli/cli.cmake)
  include(c_api/c_api.cmake)
  if(NOT APPLE) # Apple's linker has no --wrap.
    include(relink/relink.cmake)
  endif()
endif()

# Another project gets the headers as they are installed.
set(headers ${CMAKE_CURRENT_SOURCE_DIR})
if(NOT needs_program)
  set(headers ${CMAKE_CURRENT_BINARY_DIR}/include ${CMAKE_CURRENT_BINARY_DIR}/include/remora)
  execute_process(COMMAND ${CMAKE_COMMAND} -D TO=${CMAKE_CURRENT_BINARY_DIR}/include/remora
    -P ${CMAKE_CURRENT_SOURCE_DIR}/package/headers.cmake COMMAND_ERROR_IS_FATAL ANY)
endif()

file(GLOB REMORA_SOURCES CONFIGURE_DEPENDS
  base/*.cpp etf/*.cpp dist/*.cpp global/*.cpp pg/*.cpp discovery/*.cpp
  swim/*.cpp raft/*.cpp scope/*.cpp shard/*.cpp node/*.cpp otp/*.cpp hosts/*.cpp door/*.cpp face/*.cpp io/*.cpp os/*.cpp)
if(NOT TARGET remora_libpq)
  message(STATUS "remora: libpq-fe.h is missing (libpq-dev), so this build refuses URLs of PostgreSQL")
  list(FILTER REMORA_SOURCES EXCLUDE REGEX "/(io/postgres[^/]*|os/libpq.cpp)$")
  list(APPEND REMORA_SOURCES ${CMAKE_CURRENT_SOURCE_DIR}/without_libpq.cpp)
endif()
# The live page is inside the program.
file(GLOB REMORA_PAGE CONFIGURE_DEPENDS face/page/*)
add_custom_command(OUTPUT page.cpp DEPENDS ${REMORA_PAGE} face/embed.cmake
  COMMAND ${CMAKE_COMMAND} -D FOLDER=${CMAKE_CURRENT_SOURCE_DIR}/face/page -D OUT=page.cpp
    -P ${CMAKE_CURRENT_SOURCE_DIR}/face/embed.cmake)
# These rooms gain from -O3. The others are as fast at -O1 in every benchmark, and the build takes a fifth less.
set(fast ${REMORA_SOURCES})
list(FILTER fast INCLUDE REGEX "/(etf|dist|node|global|pg|scope)/[^/]+$")
list(REMOVE_ITEM REMORA_SOURCES ${fast})
set(parts remora remora_steady)
if(REMORA_POSIX)
  set(outer ${REMORA_SOURCES})
  list(FILTER outer INCLUDE REGEX "/(io|os)/[^/]+$")
  list(REMOVE_ITEM REMORA_SOURCES ${outer})
  add_library(remora_posix OBJECT ${outer})
  remora_follows_posix_option(remora_posix)
  list(APPEND parts remora_posix)
endif()
add_library(remora_steady OBJECT ${REMORA_SOURCES} ${CMAKE_CURRENT_BINARY_DIR}/page.cpp)
add_library(remora STATIC ${fast} $<TARGET_OBJECTS:remora_steady>)
if(REMORA_POSIX)
  target_sources(remora PRIVATE $<TARGET_OBJECTS:remora_posix>)
endif()
add_library(remora::remora ALIAS remora)
# The static program has to fit into a package, which is worth the longer build of -Os.
target_compile_options(remora_steady PRIVATE $<$<CONFIG:Release>:$<IF:$<BOOL:${REMORA_STATIC}>,-Os,-O1>>
  $<$<CXX_COMPILER_ID:GNU>:-Wno-mismatched-new-delete>) # gcc for ARM: half of Asio's pair inlined
if(REMORA_STATIC) # At link time the compiler also drops and merges code across directories.
  set_target_properties(remora_steady PROPERTIES INTERPROCEDURAL_OPTIMIZATION ON)
endif()
foreach(part ${parts})
  target_include_directories(${part} BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
  target_include_directories(${part} INTERFACE
    "$<BUILD_INTERFACE:${headers}>" $<INSTALL_INTERFACE:include> $<INSTALL_INTERFACE:include/remora>)
  target_compile_features(${part} PUBLIC cxx_std_20)
  target_compile_options(${part} PUBLIC ${REMORA_PLATFORM_FLAGS})
  target_link_libraries(${part}
    PUBLIC Boost::headers ${fmt_library} remora::ei
    PRIVATE $<BUILD_INTERFACE:remora_flags> OpenSSL::SSL OpenSSL::Crypto remora::cares Threads::Threads ${CMAKE_DL_LIBS})
  if(TARGET remora_libpq AND NOT part STREQUAL remora)
    target_link_libraries(${part} PRIVATE remora_libpq)
  endif()
  remora_whole_rooms(${part} "/([a-z]+)/[a-z0-9_]+\\.cpp$")
  if(REMORA_PRECOMPILE)
    target_precompile_headers(${part} PRIVATE ${REMORA_PRECOMPILED}) # each its own: gcc fails when they share one
  endif()
endforeach()
set_source_files_properties(io/version.cpp PROPERTIES COMPILE_DEFINITIONS REMORA_VERSION="${REMORA_VERSION}"
  SKIP_PRECOMPILE_HEADERS ON)

if(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(package)
endif()
