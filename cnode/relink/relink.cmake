# The library for unchanged ei programs. Users link it as remora::relink, or with pkg-config's remora-ei.
file(GLOB REMORA_RELINK_SOURCES CONFIGURE_DEPENDS relink/*.cpp)
add_library(remora_ei STATIC ${REMORA_RELINK_SOURCES})
add_library(remora::relink ALIAS remora_ei)
set_target_properties(remora_ei PROPERTIES EXPORT_NAME relink)
remora_whole_rooms(remora_ei "/(relink)/[a-z_]+\\.cpp$")
target_include_directories(remora_ei BEFORE PRIVATE ${CMAKE_CURRENT_SOURCE_DIR})
target_compile_options(remora_ei PUBLIC -pthread) # libei.a has an erl_errno for each thread.
remora_follows_posix_option(remora_ei)
target_link_libraries(remora_ei PUBLIC remora_cli PRIVATE $<BUILD_INTERFACE:remora_flags>)

# The linker redirects these functions to functions.cpp and transfer.cpp, wherever -lei stands on the command line.
set(replaced connect connect_tmo publish publish_tmo accept accept_tmo
  connect_host_port connect_host_port_tmo xconnect_host_port xconnect_host_port_tmo
  write_fill_ctx_t__ writev_fill_ctx_t__ read_fill_ctx_t__)
# These would connect without remora, and so without TLS. They have no replacement, so a program that calls one does not link.
set(refused xconnect xconnect_tmo connect_init_ussi connect_xinit_ussi)
string(JOIN ",--wrap=ei_" REMORA_EI_WRAP -Wl,--undefined=__wrap_ei_connect,--undefined=__wrap_ei_read_fill_ctx_t__
  ${replaced} ${refused})
target_link_options(remora_ei INTERFACE ${REMORA_EI_WRAP})

if(NOT PROJECT_IS_TOP_LEVEL)
  set_target_properties(remora_ei PROPERTIES EXCLUDE_FROM_ALL ON)
endif()
