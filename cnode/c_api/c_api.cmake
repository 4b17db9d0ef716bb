# The C API ships in the command line's library, but keeps the flags of the build type, because every message passes through it.
file(GLOB REMORA_C_API_SOURCES CONFIGURE_DEPENDS c_api/*.cpp)
add_library(remora_c_api OBJECT EXCLUDE_FROM_ALL ${REMORA_C_API_SOURCES})
remora_whole_rooms(remora_c_api "/(c_api)/[a-z_]+\\.cpp$")
target_include_directories(remora_c_api BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
remora_follows_posix_option(remora_c_api)
target_link_libraries(remora_c_api PRIVATE remora remora_flags CLI11::CLI11 OpenSSL::SSL)
target_sources(remora_cli PRIVATE $<TARGET_OBJECTS:remora_c_api>)
